package transport

import "strings"

// TrimValue removes the white space and quotes that environment files and Kubernetes Secrets leave around a value.
func TrimValue(text string) string {
	text = strings.TrimSpace(text)
	if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1:last])
	}
	return text
}
