// Package config defines, expands and validates the settings of a node.
//
// Config holds every setting; flags, the environment and files only fill it in. Validate reports every mistake
// at once, each as an Error with the setting, the problem and the remedy. Load turns a Config into Settings, from
// which the other packages take addresses, timeouts and the sizes of buffers and caches. The package writes no file.
package config
