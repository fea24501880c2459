package shell

// Exit codes. The comment of the holdfast command describes them.
const (
	ExitOK      = 0
	ExitFailed  = 1
	ExitUsage   = 2
	ExitCorrupt = 3
	ExitStopped = 4
	ExitSignal  = 128 // plus the signal's number
)

// ExitError is an error with its own exit code.
type ExitError struct {
	Code int
	Err  error
}

// Error implements error.
func (e *ExitError) Error() string { return e.Err.Error() }

// Unwrap implements errors.Unwrap.
func (e *ExitError) Unwrap() error { return e.Err }

// Exit gives an error an exit code. It returns nil for nil.
func Exit(code int, err error) error {
	if err == nil {
		return nil
	}
	return &ExitError{code, err}
}

// Usage marks an error as caused by the command line or the configuration.
func Usage(err error) error { return Exit(ExitUsage, err) }
