package leader

import (
	"crypto/sha256"
	"time"
)

// ShortHash returns the eight letters and digits by which nats-server abbreviates a name.
func ShortHash(name string) string {
	const digits, length = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz", 8
	sum := sha256.Sum256([]byte(name))
	hash := sum[:length]
	for i, b := range hash {
		hash[i] = digits[int(b)%len(digits)]
	}
	return string(hash)
}

// Identity distinguishes a loaded stream from earlier ones of the same name, as Nats-Stream-Identity does in JetStream.
func (st *Stream) Identity() string { return ShortHash(st.Created.UTC().Format(time.RFC3339Nano)) }
