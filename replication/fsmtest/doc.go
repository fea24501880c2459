// Package fsmtest lets tests outside replication apply commands with the code of the real state machine.
package fsmtest
