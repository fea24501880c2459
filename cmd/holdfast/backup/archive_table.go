package backup

import "time"

// ArchiveCmd is "holdfast archive".
type ArchiveCmd struct {
	Run    archiveRunCmd    `cmd:"" help:"Copy every change of a cluster to a directory or a bucket, until a signal. Needs the admin token."`
	Status archiveStatusCmd `cmd:"" help:"List the clusters in an archive, the periods to which they can be restored, and the gaps."`
	Export archiveExportCmd `cmd:"" help:"Write a backup from an archive, as of its latest moment or an earlier one. Contacts no node."`
	Accept archiveAcceptCmd `cmd:"" help:"Accept that an empty cluster has replaced the archived one, which ends the archiver's alert. Deletes no data."`
}

type archiveAcceptCmd struct {
	Place string `arg:"" help:"Directory or s3://BUCKET/FOLDER of the archive."`
}

type archiveRunCmd struct {
	Place     string        `arg:"" help:"Existing directory, or s3://BUCKET/FOLDER. A bucket takes its endpoint and credentials from the AWS_ variables."`
	Admin     string        `env:"HOLDFAST_ADMIN" default:"127.0.0.1:8222" help:"Admin addresses of nodes, separated by commas. After a failure, the next one is used."`
	TokenFile string        `name:"admin-token-file" env:"HOLDFAST_ADMIN_TOKEN_FILE" placeholder:"FILE" help:"File with the nodes' admin token."`
	TLSCA     string        `name:"admin-tls-ca" env:"HOLDFAST_ADMIN_TLS_CA" placeholder:"FILE" help:"PEM certificates to trust for the admin listeners. Implies https."`
	Timeout   time.Duration `default:"60s" help:"How long to wait for the next rows of a base."`
	Interval  time.Duration `type:"period" env:"HOLDFAST_ARCHIVE_INTERVAL" default:"1s" help:"How often to store the latest changes, from 10ms to 30s. A lost cluster loses about this much."`
	BaseEvery time.Duration `type:"period" env:"HOLDFAST_ARCHIVE_BASE_EVERY" default:"6h" help:"How often to store a full copy of each group. An export replays the changes since that copy."`
	Keep      time.Duration `type:"period" env:"HOLDFAST_ARCHIVE_KEEP" default:"72h" help:"How far back the archive must reach, with a unit, as in 7d. Older objects are deleted, except the last two bases and the changes since."`
	Listen    string        `env:"HOLDFAST_ARCHIVE_LISTEN" placeholder:"HOST:PORT" help:"Serve /healthz and /metrics on this address, without authentication."`
}

type archiveStatusCmd struct {
	Place string `arg:"" help:"Directory or s3://BUCKET/FOLDER of the archive."`
	JSON  bool   `name:"json" help:"Print the result as JSON."`
}

type archiveExportCmd struct {
	Place         string  `arg:"" help:"Directory or s3://BUCKET/FOLDER of the archive."`
	File          string  `arg:"" placeholder:"FILE" help:"File to create. Its directory needs space for about twice the cluster's data."`
	At            *string `placeholder:"TIME" help:"Moment to restore, such as the restore_at of a line in the trail, or 2027-01-02T08:00:00Z (default: the latest one)."`
	IncludeErased bool    `help:"Keep the tenants and jobs that were erased after --at, or in a cluster that was restored from this one."`
	Cluster       string  `placeholder:"ID" help:"Cluster to export, if the archive has several."`
	JSON          bool    `name:"json" help:"Print the result as JSON."`
}
