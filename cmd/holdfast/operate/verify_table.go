package operate

// VerifyCmd is "holdfast cluster verify".
type VerifyCmd struct {
	Client Flags   `embed:""`
	Group  *uint32 `once:"" placeholder:"GROUP" help:"Verify only this group; 0 is the metadata group."`
	Rate   int     `type:"size" default:"8388608" placeholder:"BYTES" help:"Bytes per second that each replica reads, at least 1MiB (default 8MiB)."`
}
