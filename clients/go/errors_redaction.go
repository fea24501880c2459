package holdfast

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// A trust says which values of an error's field may be stored. The other libraries have the same rules and test cases.
type trust int

const (
	trustApplication trust = iota // any value
	trustDependency               // those that programs branch on
	trustBody                     // only those under the name of a code
	trustInput                    // none
)

// These match names in snake case.
var (
	credentialName = regexp.MustCompile(
		`(authorization|cookies?|passw(or)?ds?|passphrase|passcode|secrets?|tokens?|credentials?|connection_?string|` +
			`(api|access|private|secret|signing|encryption)_?keys?|(^|_)(auth|bearer|jwt|pwd?|pass|dsn|otp|pin|cvv|cvc))` +
			`(_(value|hash|header|string|confirmation|code))?_?\d*$`)
	countName = regexp.MustCompile(`(tokens|pass)$`)
	inputName = regexp.MustCompile(
		`(^|_)(request|req|config|options|params|parameters|args|argv|arguments|bindings|values?|variables|query|sql|` +
			`statement|input|headers|env|cmd|command|payload|instance)$`)
	bodyName = regexp.MustCompile(`(^|_)(data|body|json|content|text|output|stdout|stderr|doc|document|row|record|fields)$`)
	codeName = regexp.MustCompile(
		`(^|_)(codes?|status|type|kind|reason|errno|error|severity|category|constraint|sql_?state|retry_after)$`)
)

var (
	identifier = regexp.MustCompile(`^[\w$-]{1,64}$`)
	// plainWord matches declined, ECONNRESET, rate_limited or NotFound. Generated secrets have digits or mixed case.
	plainWord = regexp.MustCompile(`^([a-z]+(_[a-z]+)*|[A-Z]+(_[A-Z]+)*|([A-Z][a-z]{2,})+)?$`)
	// codeWord also matches 23505, P2002 or auth/invalid-email.
	codeWord    = regexp.MustCompile(`^(\w+([./-]\w+)*)?$`)
	urlPassword = regexp.MustCompile(`://[^\s/@:]*:[^\s/@]+@`)
	// nameInText finds the names in a URL's query, a form or JSON.
	nameInText   = regexp.MustCompile(`(?:^|[\s?&;])([\w-]+)=|"([\w-]+)":`)
	wordBoundary = regexp.MustCompile(`([a-z\d])([A-Z])`)
)

const maxWord = 64

// fieldOptions has the paths, such as Err.Addr.IP, that are stored or left out despite the rules.
type fieldOptions struct {
	keep, omit []string
	secrets    secretPatterns
}

// A redaction filters the fields of one error.
type redaction struct {
	fieldOptions

	// foreign has the members of the dependencies' errors that the application's error holds or embeds.
	foreign map[jsonMember]bool
	// omitted has the paths that the rules have left out.
	omitted []string
}

type jsonMember struct{ name, value string }

// A fieldPlace is the position of a value in an error.
type fieldPlace struct {
	key, path string
	trust     trust
}

// filter returns the part of a JSON value that may be stored, or nil. A value that stays whole keeps its text.
func (r *redaction) filter(at fieldPlace, value json.RawMessage) json.RawMessage {
	switch {
	case value[0] == '{':
		return r.filterObject(at, value)
	case value[0] == '[':
		return r.filterList(at, value)
	case at.allowsScalar(value):
		return r.maskSecrets(value)
	}
	r.omitted = append(r.omitted, at.path)
	return nil
}

func (r *redaction) maskSecrets(value json.RawMessage) json.RawMessage {
	text, _ := decode[string](value) // empty for other types
	if masked := r.secrets.mask(text); masked != text {
		return json.RawMessage(toJSON(masked))
	}
	return value
}

func (r *redaction) filterObject(at fieldPlace, object json.RawMessage) json.RawMessage {
	kept, changed := map[string]json.RawMessage{}, false
	for key, value := range jsonMembers(object) {
		filtered := r.filterMember(at, key, value)
		changed = changed || !slices.Equal(filtered, value)
		if filtered != nil {
			kept[key] = filtered
		}
	}
	switch {
	case !changed:
		return object
	case len(kept) == 0:
		return nil
	}
	return json.RawMessage(toJSON(kept))
}

func (r *redaction) filterMember(owner fieldPlace, key string, value json.RawMessage) json.RawMessage {
	at := fieldPlace{key, strings.TrimPrefix(owner.path+"."+key, "."), owner.trust}
	if r.foreign[jsonMember{key, string(value)}] {
		at.trust = max(at.trust, trustDependency)
	}
	at.trust = at.narrowTrust(value)
	leadsToKept := slices.ContainsFunc(r.keep, func(kept string) bool { return strings.HasPrefix(kept, at.path+".") })
	switch kept := slices.Contains(r.keep, at.path); {
	case slices.Contains(r.omit, at.path), slices.Contains(r.omit, key):
		return nil
	case kept && value[0] == '"':
		return value
	case kept:
		at.trust = trustApplication
	case at.trust == trustInput && !leadsToKept:
		r.omitted = append(r.omitted, at.path)
		return nil
	}
	return r.filter(at, value)
}

// filterList keeps the position of an item that is left out.
func (r *redaction) filterList(at fieldPlace, list json.RawMessage) json.RawMessage {
	items, _ := decode[[]json.RawMessage](list)
	dropped := 0
	for i, item := range items {
		place, blank := at, noFields
		if item[0] != '{' {
			blank = "null"
			if at.trust == trustDependency {
				place.trust = trustBody // a bare item has no name that could tell what it is
			}
		}
		items[i] = r.filter(place, item)
		if items[i] == nil {
			items[i] = json.RawMessage(blank)
			dropped++
		}
	}
	if dropped > 0 && dropped == len(items) {
		return nil
	}
	return json.RawMessage(toJSON(items))
}

// narrowTrust returns the trust in a field's value, given that in its owner.
func (at fieldPlace) narrowTrust(value json.RawMessage) trust {
	switch name := toSnakeCase(at.key); {
	case isCredential(name, value):
		return trustInput
	case at.trust == trustApplication && !isRequest(value):
		return at.trust
	case inputName.MatchString(name), !identifier.MatchString(at.key):
		return trustInput
	case bodyName.MatchString(name):
		return max(at.trust, trustBody)
	}
	return max(at.trust, trustDependency)
}

func (at fieldPlace) allowsScalar(value json.RawMessage) bool {
	text, _ := decode[string](value) // empty for other types
	switch {
	case at.trust == trustApplication:
		return !hasCredential(text)
	case at.trust == trustInput, len(text) > maxWord:
		return false
	case isBoolean(value), string(value) == "null":
		return true
	case codeName.MatchString(toSnakeCase(at.key)):
		return codeWord.MatchString(text)
	}
	return at.trust == trustDependency && plainWord.MatchString(text)
}

func toSnakeCase(name string) string {
	return strings.ToLower(strings.ReplaceAll(wordBoundary.ReplaceAllString(name, "${1}_${2}"), "-", "_"))
}

func isBoolean(value json.RawMessage) bool { return value[0] == 't' || value[0] == 'f' }

func isCredential(name string, value json.RawMessage) bool {
	isCount := value[0] >= '0' && value[0] <= '9' && countName.MatchString(name)
	return credentialName.MatchString(name) && !isBoolean(value) && !isCount
}

func hasCredential(text string) bool {
	for _, match := range nameInText.FindAllStringSubmatch(text, -1) {
		if credentialName.MatchString(toSnakeCase(cmp.Or(match[1], match[2]))) {
			return true
		}
	}
	return urlPassword.MatchString(text)
}

func isRequest(value json.RawMessage) bool {
	has := map[string]bool{}
	for key := range jsonMembers(value) {
		has[toSnakeCase(key)] = true
	}
	return has["headers"] && (has["url"] || has["method"])
}

// jsonMembers returns the members of a JSON object, or none for another value.
func jsonMembers(value json.RawMessage) map[string]json.RawMessage {
	members, _ := decode[map[string]json.RawMessage](value)
	return members
}
