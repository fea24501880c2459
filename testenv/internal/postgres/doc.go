// Package postgres runs a PostgreSQL server for a test, on a temporary directory and a loopback port. It uses the programs
// on the PATH, or those of Debian's packages. PostgreSQL does not run as root, so root starts it as the user nobody.
// A test can put PgBouncer in front of the server.
package postgres
