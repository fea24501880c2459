// Package dev has the parts of "holdfast dev", a throwaway node for development and tests.
//
// Options.Config returns the node's small configuration, which no variable or file can change. A Folder holds the data and
// is removed however the process exits. ParentExited notifies a test run's node that the run is over.
package dev
