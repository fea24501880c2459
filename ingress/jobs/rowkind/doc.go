// Package rowkind assigns the first byte of the key of every row of a job queue, of its dead-letter stream and of its
// history stream. docs/contributing/formats.md describes the keys and the values.
//
// The numbers are stored, so they never change, and a retired number is not used again. Packages read and delete
// neighbouring kinds as one range, so a new kind goes next to the others of its package, or starts a new group.
package rowkind
