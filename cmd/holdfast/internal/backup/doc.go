// Package backup implements "holdfast backup" and "holdfast restore". Both take a file or a standard stream, verify the
// archive as they read it, and report progress on standard error. A command that fails or is interrupted leaves no backup
// file and no restored data behind. The format is in cmd/internal/archive.
package backup
