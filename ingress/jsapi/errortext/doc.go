// Package errortext shortens the error of a job to the line that lists show. A search compares its text with that line too.
package errortext
