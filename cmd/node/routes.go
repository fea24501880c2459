package node

// Routes returns the node ids whose hubs this node's hub is connected to.
func (n *Node) Routes() ([]string, error) { return n.front.Hub.RouteNames() }
