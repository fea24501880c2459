package clients

import (
	"os"
	"syscall"
)

// celeryCase returns a test that calls a function of celery_cases.py.
func celeryCase(call string, nodeFlags ...string) func(celeryTest) {
	return func(x celeryTest) {
		t := x.t
		cases, err := os.ReadFile("../../clients/python/suite/celery_cases.py")
		check(t, err)
		x.write(t, "celery_cases.py", string(cases))
		x = x.on(startClusterIn(t, t.TempDir(), 1, nodeFlags...))
		cmd := x.python("from celery_cases import *; " + call)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		t.Cleanup(func() {
			if cmd.Process != nil && t.Failed() {
				_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if no worker is left
			}
		})
		succeed(t, cmd)
	}
}
