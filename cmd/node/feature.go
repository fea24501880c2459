package node

// FeatureLevel is the feature level of the cluster, as far as this node has heard; 0 before it belongs to one.
func (n *Node) FeatureLevel() int { return n.view.Level() }

// awaitsLevel reports whether this node is starting and the cluster's level is about to rise. The node is not ready
// until it has risen, so that a first request can use every feature. A later rise does not affect readiness.
func (n *Node) awaitsLevel() bool {
	return !n.wasReady.Load() && n.view.LevelIsRising()
}
