package secrets

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// secretNames matches the names of the query parameters that hold credentials.
const secretNames = `(?:x-(?:amz-|goog-)?)?(?:(?:(?:api|app|access|auth|secret|private|subscription|license)[-_]?)?key|` +
	`(?:(?:api|access|refresh|id|o?auth|session|security|private|bearer)[-_]?)?token|` +
	`(?:(?:api|app|client|consumer)[-_]?)?secret|(?:ssl)?password|passwd|passphrase|pass|pwd|` +
	`auth|authorization|credentials?|jwt|sig|signature)`

// namesAnywhere matches the names that mean a credential also outside a URL, where "key" or "auth" could be anything.
const namesAnywhere = `(?:[\w.-]{0,64}?(?:password|passwd|passphrase|secret|[_-]pwd|[_-]pass)|pwd|` +
	`(?:[\w.-]{0,64}?[_.-])?(?:(?:api|app|access|auth|secret|private|subscription|license)[-_]?key|` +
	`(?:api|access|refresh|id|o?auth|session|security|private|bearer)[-_]?token)|token|authorization)`

// minSecretValue is the length below which the value of a variable, such as "false", is a setting.
const minSecretValue = 6

var credentialVariable = regexp.MustCompile(
	`(?i)(?:PASSWORD|PASSWD|PASSPHRASE|SECRET|TOKEN|APIKEY|CREDENTIALS?|DSN|WEBHOOK(?:_URL)?|_KEY|_PASS|_PWD|_AUTH)` +
		`(?:_BASE|_?\d+)?$`)

var (
	// A password may have an unescaped @ or /. Digits before a / are a port.
	passwordInURL = regexp.MustCompile(`(://[^\s/:?#\["<>]*:)(?:[^\s/?#"<>]+|\d*[^\d\s/?#@"<>'),][^\s@"<>]{0,255})@`)
	// A parser reads the part of a password before an unescaped / as a port, and quotes it.
	passwordAsPort = regexp.MustCompile(
		`(Invalid port: '|integer value as '|invalid port ":|Failed to parse: '[^\s:'/]*:)\d*[^\d\s'"][^\s'"]*`)
	// The value ends before the punctuation of the surrounding text. The URL may be in JSON or in another URL.
	secretInQuery = regexp.MustCompile(
		`(?i)((?:[?&;]|\\u0026|%3F|%26)` + secretNames + `(?:=|%3D))[^\s&#"<>\\]*[^\s&#"<>\\'),.:;\]]`)
	// A long user name in a URL is usually a token.
	userAsToken = regexp.MustCompile(`(://)[\w-]{16,}((?::[^\s/@]*)?@)`)
	// A value in quotes may have spaces. The name may be a key of JSON, or an item of a command line.
	quotedSecret = regexp.MustCompile(
		`(?i)((?:^|[^\w.-])-{0,2}` + namesAnywhere + `(?:=|["']?: ?|["'] ?=> ?)b?["'])[^"'\n]+`)
	secretInList = regexp.MustCompile(`(?i)(["']--` + namesAnywhere + `["'], ?["'])[^"'\n]+`)
	// An assignment, a flag, or a header whose name cannot be a word of a sentence.
	assignedSecret = regexp.MustCompile(
		`(?i)((?:^|[^\w.-])(?:-{0,2}` + namesAnywhere + `=|--` + namesAnywhere +
			` +|x-[\w-]{0,64}?(?:key|token|secret): ?))` +
			`-?[^\s&;"'<>\\-][^\s&;"'<>\\]*[^\s&;"'<>\\),.:\]]`)
	secretVariable = regexp.MustCompile(`(\b[A-Z][A-Z0-9_]{0,64}_TOKEN=)[^\s&;"'<>\\]*[^\s&;"'<>\\),.:\]]`)
	secretOfScheme = regexp.MustCompile(
		`(?i)(\bbearer +|\bauthorization: ?(?:basic|token) +)[\w.~+/=-]{5,}[\w~+/=-]`)
	// The login of curl's command line.
	passwordOfFlag = regexp.MustCompile(
		`((?:^|[\s"'])(?:-u|--user)(?:[ =]|["'], ?)["']?[^\s:"']{1,255}:)[^\s"']*[^\s"'),.\]]`)
	// SQLAlchemy's errors, and then its log.
	parametersInError = regexp.MustCompile(`(\[(?:SQL )?parameters: )[^\n]+`)
	parametersInLog   = regexp.MustCompile(
		`(\[(?:generated in|cached since|no key|raw sql|caching disabled|insertmanyvalues)[^\]\n]{0,99}\] )[(\[{][^\n]+`)
)

// An environmentScan has the secrets among some variables.
type environmentScan struct{ variables, secrets []string }

// lastScan saves most of the time that masking a short error takes.
var lastScan atomic.Pointer[environmentScan] //nolint:gochecknoglobals // a cache

// ofEnvironment returns the longest first, because one may contain another. A program may set them at any time.
func ofEnvironment() (values []string) {
	variables := os.Environ()
	if last := lastScan.Load(); last != nil && slices.Equal(last.variables, variables) {
		return last.secrets
	}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		value = strings.TrimSpace(value)
		if len(value) >= minSecretValue && credentialVariable.MatchString(name) {
			values = append(values, value)
		}
	}
	slices.SortFunc(values, func(a, b string) int { return len(b) - len(a) })
	lastScan.Store(&environmentScan{variables, values})
	return values
}

// Mask replaces the secrets in a text, and the matches of further patterns, with ***. It must precede any truncation, which
// could separate a secret from the text that identifies it.
func Mask(text string, patterns ...*regexp.Regexp) string {
	for _, value := range ofEnvironment() {
		text = strings.ReplaceAll(text, value, "***")
	}
	text = passwordInURL.ReplaceAllString(text, "${1}***@")
	text = passwordAsPort.ReplaceAllString(text, "${1}***")
	text = secretInQuery.ReplaceAllString(text, "${1}***")
	text = userAsToken.ReplaceAllString(text, "${1}***${2}")
	text = quotedSecret.ReplaceAllString(text, "${1}***")
	text = secretInList.ReplaceAllString(text, "${1}***")
	text = assignedSecret.ReplaceAllString(text, "${1}***")
	text = secretVariable.ReplaceAllString(text, "${1}***")
	text = secretOfScheme.ReplaceAllString(text, "${1}***")
	text = passwordOfFlag.ReplaceAllString(text, "${1}***")
	text = parametersInError.ReplaceAllString(text, "${1}***]")
	text = parametersInLog.ReplaceAllString(text, "${1}***")
	for _, pattern := range patterns {
		text = pattern.ReplaceAllLiteralString(text, "***")
	}
	return text
}
