package work

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

// SecretVariable may hold the secret that signs requests. There is no such flag, because other users can see flags.
const SecretVariable = "HOLDFAST_WEBHOOK_SECRET" //nolint:gosec // the name of a variable

const (
	minKeyBytes   = 24
	maxSecretFile = 4096
)

// A signer signs requests as the Standard Webhooks specification says, once with each of its keys.
type signer [][]byte

// loadSigner reads the secrets from a file, or else from the variable. With neither, it returns no keys.
func loadSigner(file string) (signer, error) {
	source, text := SecretVariable, os.Getenv(SecretVariable)
	if file != "" {
		lines, err := smallfile.ReadSecrets(file)
		if err != nil {
			return nil, fmt.Errorf("--secret-file: %w", err)
		}
		source, text = "--secret-file", strings.Join(lines, " ")
	}
	malformed := fmt.Errorf(`%s: give at least %d bytes in base64, with or without the prefix whsec_; `+
		`"holdfast secret new" prints such a secret`, source, minKeyBytes)
	var keys signer
	for secret := range strings.FieldsSeq(text) {
		key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(secret, "whsec_"), "="))
		if err != nil || len(key) < minKeyBytes {
			return nil, malformed
		}
		keys = append(keys, key)
	}
	fileIsEmpty := file != "" && len(keys) == 0
	if fileIsEmpty || len(text) > maxSecretFile {
		return nil, malformed
	}
	return keys, nil
}

// sign sets the headers Webhook-Id, Webhook-Timestamp and, if there is a key, Webhook-Signature.
func (s signer) sign(h http.Header, id string, now time.Time, body []byte) {
	timestamp := strconv.FormatInt(now.Unix(), 10)
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", timestamp)
	var signatures []string
	for _, key := range s {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	if len(signatures) > 0 {
		h.Set("Webhook-Signature", strings.Join(signatures, " "))
	}
}
