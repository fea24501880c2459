package offline

import "github.com/holdfast-mq/holdfast/cmd/holdfast/operate"

// CheckCmd is "holdfast check".
type CheckCmd struct {
	Dir string `arg:"" help:"Data directory of a stopped node."`
}

// DumpCmd is "holdfast dump".
type DumpCmd struct {
	Dir   string `arg:"" help:"Data directory of a stopped node."`
	Group int    `default:"-1" placeholder:"N" help:"Only this group (default: all)."`
	Log   bool   `help:"Also list every record of the Raft logs."`
}

// SalvageCmd is "holdfast salvage".
type SalvageCmd struct {
	Dir string `arg:"" help:"Data directory of a stopped node; it is not changed."`
	Out string `arg:"" help:"Output directory; it must be new or empty."`
}

// RecoverCmd is "holdfast cluster recover".
type RecoverCmd struct {
	Dir      string        `arg:"" optional:"" help:"Data directory of the surviving node, which must be stopped. Omit it to recover --group in a running cluster, through --admin."`
	Survivor string        `required:"" placeholder:"NODE" help:"ID of the surviving node. Without --group, every other node of the cluster is evicted and must never start again with its old data."`
	Group    []uint32      `placeholder:"N" help:"Recover only these groups of a cluster with --copies. Other nodes stay, and replace their replicas of these groups."`
	Client   operate.Flags `embed:""`
}
