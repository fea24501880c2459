// Package backup implements "holdfast backup" and "holdfast restore". Both take a file or a standard stream, verify the
// archive as they read it, and report progress on standard error. A command that fails or is interrupted leaves no backup
// file and no restored data behind. The format is in node/backup/archive.
//
// The files named queue have "holdfast queue restore". Those named archive have the command line of "holdfast archive",
// whose work is done by the packages archiver and chain.
package backup
