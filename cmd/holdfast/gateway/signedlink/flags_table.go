package signedlink

import (
	"time"
)

// Command is the command line of "holdfast link".
type Command struct {
	Method         string        `arg:"" enum:"GET,POST,DELETE" help:"GET, POST or DELETE."`
	URL            string        `arg:"" name:"url" help:"URL of the request, or only its path and query."`
	Expires        time.Duration `type:"period" default:"1h" help:"How long the link works."`
	LinkSecretFile string        `env:"HOLDFAST_LINK_SECRET_FILE" placeholder:"FILE" help:"File with the gateway's secret; of two, the first signs. The variable HOLDFAST_LINK_SECRET may hold it instead."`
}
