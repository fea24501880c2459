// Package fair is a queue that is shared between lanes by bytes and by count, using deficit round robin.
package fair
