package dev

// Options are the flags of "holdfast dev". They have no variables, so that the settings of a real node cannot reach it.
type Options struct {
	Port           *int   `placeholder:"N" help:"Port for NATS clients (default 4222); 0 chooses a free one."`
	ConsolePort    *int   `placeholder:"N" help:"Port of the console and the admin API (default 8222); 0 chooses a free one."`
	Bind           string `placeholder:"IP" help:"Address for NATS clients, who need no login (default 127.0.0.1). In a container, give 0.0.0.0. The console stays on loopback."`
	FreePorts      bool   `xor:"port,console" help:"Choose free ports instead of the default ones."`
	JSON           bool   `name:"json" help:"When the node is ready, print only one line of JSON, with url, console, dir, pid and version."`
	ExitWithParent bool   `help:"Exit when the parent process ends or standard input is closed. For test runners."`
	LinkSecretFile string `placeholder:"FILE" help:"File with the secret of signed links, for the HTTP API on the console's port. The variable HOLDFAST_LINK_SECRET may hold it instead."`
	LogLevel       string `name:"log-level" default:"error" help:"Minimum level of the log on standard error: debug, info, warn or error."`
}
