// Package compat reads the variable HOLDFAST_COMPAT, which restores behaviours of earlier releases.
package compat
