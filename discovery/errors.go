package discovery

import "errors"

var (
	// ErrConfig means that a Config is invalid. The text names the setting and the accepted values.
	ErrConfig = errors.New("discovery: bad configuration")
	// ErrTagsTooLong means that a node's tags exceed MaxTagBytes. The text names the longest tag.
	ErrTagsTooLong = errors.New("discovery: tags too long")
	// ErrOtherCluster means that a live peer belongs to another cluster or is not a Holdfast node.
	ErrOtherCluster = errors.New("discovery: another cluster")
	// ErrNodeIDInUse means that two live nodes have the same node ID.
	ErrNodeIDInUse = errors.New("discovery: node id in use")
	// ErrStopped means that the Discovery was shut down or has left.
	ErrStopped = errors.New("discovery: stopped")
)
