// Package upgrade tests the current build against earlier releases. It contains only tests.
//
// Each release has a fixture in testdata: a data directory that its binary wrote (NAME.tar.gz) and what a
// stock client read from it just before the node was killed (NAME.json). From 0.2.0 on, it also has
// a backup of the same state (NAME.backup or NAME.backup.gz), and from 0.3.0 on the archive of one stream (NAME.stream).
// From 0.9.0 on, it has a continuous archive of that state too (NAME.archive.tar.gz).
// A further directory of 0.5.0 has inconsistent job indexes (NAME-inconsistent.tar.gz).
// `make test-slow` opens every fixture and restores every backup and archive.
// `make upgrade` builds releases from git history. It upgrades a cluster of each one after a full stop. From the previous
// release, it also upgrades one node at a time, and returns to that release while the feature level is held.
// docs/contributing/releasing.md explains how to add a fixture.
package upgrade
