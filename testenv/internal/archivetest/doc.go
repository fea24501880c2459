// Package archivetest tests and measures the continuous archive with real processes, and with "rclone serve s3" on loopback
// as its storage. The tests of versioning, object lock and regions use MinIO instead. The package contains only tests, which
// `make archive` runs, and the benchmarks of `make bench-archive`.
//
// Every command gets static credentials and the server's address, so none looks for a role or another host.
package archivetest
