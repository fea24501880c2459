// Package supervisor runs programs so that none of the processes that they start is left behind.
//
// A supervisor is a second process of this executable. It runs one program at a time, in a new process group, and is
// reused, so a program costs a few messages on a socket rather than a second start. If the socket closes because the
// worker has died, the supervisor kills the program's processes.
//
// On Linux the supervisor is a child subreaper. Every process that the program starts therefore remains its descendant, also
// after setsid or a double fork, and none is left when it has no child. It also suspends them while the worker is suspended.
// Other systems have no such facility, and there it tracks only the process group.
//
// Importing the package makes an executable able to act as a supervisor.
package supervisor
