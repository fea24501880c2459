package hub

// FileSettings are the settings of a configuration file that can conflict with those of the node.
type FileSettings struct {
	// ServerName and ClusterName are server_name and cluster.name, or empty.
	ServerName, ClusterName string
	// Monitor is the address of the HTTP or HTTPS monitoring listener, or empty.
	Monitor string
}

// Inspect reads and validates a configuration file without starting a server. An error wraps ErrConfig.
func Inspect(path string) (FileSettings, error) {
	f, err := readFile(path)
	if err != nil {
		return FileSettings{}, err
	}
	settings := FileSettings{ServerName: f.opts.ServerName, ClusterName: f.opts.Cluster.Name}
	if port := max(f.opts.HTTPPort, f.opts.HTTPSPort); port > 0 {
		settings.Monitor = addr{host: f.opts.HTTPHost, port: port}.String()
	}
	return settings, nil
}
