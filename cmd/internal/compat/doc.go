// Package compat reads the variable HOLDFAST_COMPAT, which restores behaviours of release 0.4.0.
package compat
