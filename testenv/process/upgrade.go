package process

// SetBinary chooses the program that the next Start runs.
func (n *Node) SetBinary(path string) { n.bin = path }
