// Package host holds the packages that connect a process to its machine. They know nothing of queues:
//
//	task                   runs background goroutines until a stop
//	smallfile, reload      read secrets and settings, and notice when their files change
//	systemd, descriptors   the service manager, and the limit on open files
//	slowdisk               notices that the disk has become slow
//	outage                 keeps the log short while another node is unreachable
//	collector, idle        tune the garbage collector, and return memory when the node is idle
//	logbuffer              keeps a slow reader of the log from blocking the node
package host
