package signedlink

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

// SecretVariable may hold the secrets in place of a file.
const SecretVariable = "HOLDFAST_LINK_SECRET" //nolint:gosec // the name of a variable

// PathPrefix begins the part of a URL that is signed.
const PathPrefix = "/v1/queues/"

const (
	minSecretLength = 32
	signatureMark   = "&signature="
	// clockAllowance covers the rounding of the issue time, and a second of difference between clocks.
	clockAllowance = 2 * time.Second
)

// Secrets are the keys of links. The first one signs.
type Secrets []string

// LoadSecrets reads a file, or else SecretVariable. Without either, there are no secrets.
func LoadSecrets(file string) (Secrets, error) {
	source, text := SecretVariable, os.Getenv(SecretVariable)
	if file != "" {
		lines, err := smallfile.ReadSecrets(file)
		if err != nil {
			return nil, fmt.Errorf("--link-secret-file: %w", err)
		}
		source, text = "--link-secret-file", strings.Join(lines, " ")
	} else if text == "" {
		return nil, nil
	}
	secrets := strings.Fields(text)
	isShort := func(secret string) bool { return len(secret) < minSecretLength }
	if len(secrets) == 0 || len(secrets) > 2 || slices.ContainsFunc(secrets, isShort) {
		return nil, fmt.Errorf(`%s must hold one or two secrets of at least %d characters; `+
			`make one with "holdfast secret new"`, source, minSecretLength)
	}
	return secrets, nil
}

// Validity has the times of a link.
type Validity struct{ Issued, Expires time.Time }

// Covers reports whether a queue or job that was created at this time existed when the link was made.
func (v *Validity) Covers(created time.Time) bool {
	return created.Before(v.Issued.Add(clockAllowance))
}

// Sign returns the path and query of a link. path is percent-encoded, and begins with PathPrefix.
func (s Secrets) Sign(method, path string, parameters url.Values, validity Validity) string {
	query := fmt.Sprintf("%s&issued=%d&expires=%d", parameters.Encode(), validity.Issued.Unix(), validity.Expires.Unix())
	target := normalize(path + "?" + strings.TrimPrefix(query, "&"))
	return target + signatureMark + string(computeSignature(s[0], method, target))
}

// Verify checks the signature of a request's path and query. The caller checks the times.
func (s Secrets) Verify(method, link string) (*Validity, error) {
	if len(s) == 0 {
		return nil, errors.New("this gateway accepts no links; start it with --link-secret-file or " + SecretVariable)
	}
	target, signature, _ := strings.Cut(link, signatureMark)
	if strings.Contains(signature, "&") {
		return nil, errors.New("the link has parameters after its signature; use it exactly as it was made, " +
			"or sign one that names them in ignore_parameters")
	}
	// A proxy may have changed the percent-encoding.
	if !s.haveSigned(method, target, signature) && !s.haveSigned(method, normalize(target), signature) {
		return nil, errors.New("the link was changed, is for another method, or was signed with another secret")
	}
	_, query, _ := strings.Cut(target, "?")
	parameters, queryErr := url.ParseQuery(query)
	const timeBits = 36 // too few for a time in milliseconds, which would never expire
	issued, issuedErr := strconv.ParseUint(parameters.Get("issued"), 10, timeBits)
	expires, expiresErr := strconv.ParseUint(parameters.Get("expires"), 10, timeBits)
	if cmp.Or(queryErr, issuedErr, expiresErr) != nil {
		return nil, errors.New("a link needs the parameters issued and expires, in whole seconds since 1970")
	}
	return &Validity{Issued: time.Unix(int64(issued), 0), Expires: time.Unix(int64(expires), 0)}, nil
}

// WithoutIgnored removes the parameters after the signature, if the link's ignore_parameters names them all.
func WithoutIgnored(link string) string {
	target, rest, _ := strings.Cut(link, signatureMark)
	signature, appended, found := strings.Cut(rest, "&")
	if !found {
		return link
	}
	_, query, _ := strings.Cut(target, "?")
	parameters, _ := url.ParseQuery(query) // Verify rejects a malformed query
	ignored := strings.Split(parameters.Get("ignore_parameters"), ",")
	for parameter := range strings.SplitSeq(appended, "&") {
		if name, _, _ := strings.Cut(parameter, "="); name == "" || !slices.Contains(ignored, name) {
			return link
		}
	}
	return target + signatureMark + signature
}

func (s Secrets) haveSigned(method, target, signature string) bool {
	return slices.ContainsFunc(s, func(secret string) bool {
		return hmac.Equal([]byte(signature), computeSignature(secret, method, target))
	})
}

func computeSignature(secret, method, target string) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(method + " " + target))
	return hex.AppendEncode(nil, mac.Sum(nil))
}

// normalize percent-encodes all but the unreserved bytes of each segment and value. It never changes their meaning.
func normalize(target string) string {
	path, query, _ := strings.Cut(target, "?")
	segments, parameters := strings.Split(path, "/"), strings.Split(query, "&")
	for i, segment := range segments {
		segments[i] = encodeAgain(segment, url.PathUnescape)
	}
	for i, parameter := range parameters {
		name, value, _ := strings.Cut(parameter, "=")
		parameters[i] = name + "=" + encodeAgain(value, url.QueryUnescape)
	}
	return strings.Join(segments, "/") + "?" + strings.Join(parameters, "&")
}

func encodeAgain(text string, decode func(string) (string, error)) string {
	plain, err := decode(text)
	if err != nil {
		return text
	}
	return strings.ReplaceAll(url.QueryEscape(plain), "+", "%20")
}
