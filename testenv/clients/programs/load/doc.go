// Command load puts the Go library under the faults of `make chaos-jobs` and `make routine`:
//
//	load produce URLS RATE  enqueues jobs and signals them, until SIGTERM
//	load work URLS          runs those jobs
//	load freeze URLS        runs the quick ones too, and often freezes for two leases
//	load routine URLS       is one worker of testenv/internal/routine
//
// It only reports what happens, one line per event. The checks are in testenv/internal/jobload and testenv/internal/routine,
// which cannot import the library because they belong to the server's module.
package main
