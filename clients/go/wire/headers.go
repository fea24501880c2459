package wire

import "strings"

// HeaderLine returns a header as a line of the headers field of a coalesced message. The value must have no line break.
func HeaderLine(name, value string) string { return name + ": " + value + "\r\n" }

// FindHeader returns the value of a header in lines of the form "Name: value\r\n". It prefers an exact match of the name to
// one that differs in case.
func FindHeader(lines, name string) string {
	found := ""
	for line := range strings.Lines(lines) {
		if len(line) <= len(name) || line[len(name)] != ':' {
			continue
		}
		if key, value := line[:len(name)], strings.TrimSpace(line[len(name)+1:]); key == name {
			return value
		} else if found == "" && strings.EqualFold(key, name) {
			found = value
		}
	}
	return found
}

// ParseHeaders returns the headers in such lines, or nil if there are none.
func ParseHeaders(lines string) map[string][]string {
	if lines == "" {
		return nil
	}
	headers := map[string][]string{}
	for line := range strings.Lines(lines) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			headers[name] = append(headers[name], strings.TrimSpace(value))
		}
	}
	return headers
}
