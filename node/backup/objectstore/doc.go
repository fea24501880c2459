// Package objectstore stores the objects of a continuous archive in a directory or in an S3-compatible bucket.
//
// An object is written with one request and is held in memory, so callers keep objects to a few megabytes. There are no
// multipart uploads, which a killed process would leave behind. Errors name their cause and its remedy.
package objectstore
