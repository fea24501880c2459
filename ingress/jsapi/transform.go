package jsapi

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
)

// ErrBadSubject is the error for a transform whose source or destination is not a valid subject. JetStream uses its text
// for other invalid subjects too.
var ErrBadSubject = errors.New("invalid subject")

// Transform rewrites subjects. A token of the destination is a literal, $N or {{wildcard(N)}} for the token that the
// source's Nth wildcard has matched, or one of the functions partition, split, splitFromLeft, splitFromRight,
// sliceFromLeft, sliceFromRight, left, right and random (NATS ADR-8 and ADR-36).
type Transform struct {
	src, dest          string
	destTokens         []destToken
	endsInFullWildcard bool // the source and the destination end in '>'
	srcTokenCount      int
}

// transformFn is the function that produces a token of the destination.
type transformFn uint8

const (
	fnLiteral transformFn = iota
	fnWildcard
	fnPartition
	fnSplit
	fnSplitFromLeft
	fnSplitFromRight
	fnSliceFromLeft
	fnSliceFromRight
	fnLeft
	fnRight
	fnRandom
)

// destToken is one token of a destination.
type destToken struct {
	fn        transformFn
	text      string // the literal, or the delimiter of split
	positions []int  // the source tokens that fn reads, from 0; before resolveWildcards, the numbers of wildcards, from 1
	number    int    // the numeric argument of fn
}

// ParseTransform prepares the rewriting of the subjects that match src (all, if it is empty) to dest. dest must not be
// empty or have a '*' token, and either both or neither must end in '>'. The errors have JetStream's texts.
func ParseTransform(src, dest string) (*Transform, error) {
	if src == "" {
		src = ">"
	}
	full := src == ">" || strings.HasSuffix(src, ".>")
	destFull := dest == ">" || strings.HasSuffix(dest, ".>")
	if !ValidSubject(src) || !validDestination(dest) || full != destFull {
		return nil, ErrBadSubject
	}
	t := &Transform{src: src, dest: dest, endsInFullWildcard: full, srcTokenCount: TokenCount(src)}
	wildcards := wildcardPositions(src)
	for tok := range strings.SplitSeq(dest, ".") {
		token, err := t.compileToken(tok, wildcards)
		if err != nil {
			return nil, err
		}
		t.destTokens = append(t.destTokens, token)
	}
	return t, nil
}

// compileToken parses a token of the destination for Apply. wildcards has the positions of the source's '*' tokens.
func (t *Transform) compileToken(tok string, wildcards []int) (destToken, error) {
	token, err := parseDestToken(tok)
	if errors.Is(err, errTransformSubject) {
		return token, err
	}
	if err != nil {
		return token, fmt.Errorf("%w in %s", err, tok)
	}
	if len(wildcards) == 0 && !t.endsInFullWildcard { // the source is a literal, so no function can read a wildcard
		if token.fn != fnLiteral && token.fn != fnRandom && token.fn != fnPartition {
			return token, fmt.Errorf("%w in %s", errTransformIndex, tok)
		}
		token.positions = nil // partition then hashes the whole subject
	}
	if err := token.resolveWildcards(wildcards); err != nil {
		return token, fmt.Errorf("%w in %s: %w", errTransformIndex, tok, err)
	}
	return token, nil
}

// resolveWildcards turns the numbers of wildcards into positions in the source. A number below 1 means the first token.
func (t *destToken) resolveWildcards(wildcards []int) error {
	for i, n := range t.positions {
		if n > len(wildcards) {
			return fmt.Errorf("[%d]", n)
		}
		t.positions[i] = 0
		if n > 0 {
			t.positions[i] = wildcards[n-1]
		}
	}
	return nil
}

// validDestination reports whether dest has no empty token and no '*', and '>' only at its end. Unlike ValidSubject it
// accepts blanks, which function tokens may contain.
func validDestination(dest string) bool {
	ended := false
	for tok := range strings.SplitSeq(dest, ".") {
		if tok == "" || tok == "*" || ended {
			return false
		}
		ended = tok == ">"
	}
	return true
}

// checkDestination runs the checks of a destination for which JetStream's error texts differ from those of ParseTransform.
// JetStream applies them to the transforms of a stream configuration, except that of republish.
func checkDestination(dest string) error {
	ended := false
	for tok := range strings.SplitSeq(dest, ".") {
		if tok == "" {
			return errTransformSubject
		}
		if ended {
			return fmt.Errorf("%w in %s", errTransformSubject, tok)
		}
		_, err := parseDestToken(tok)
		if errors.Is(err, errTransformUnknown) {
			return fmt.Errorf("%w in %s", err, tok)
		}
		if errors.Is(err, errTransformSubject) {
			return err
		}
		ended = tok == ">"
	}
	return nil
}

func wildcardPositions(src string) []int {
	var pos []int
	i := 0
	for tok := range strings.SplitSeq(src, ".") {
		if tok == "*" {
			pos = append(pos, i)
		}
		i++
	}
	return pos
}

// Apply returns the rewritten subject. It returns false if the source does not match, or if the result is empty, as when
// split gets a token that consists of delimiters.
func (t *Transform) Apply(subject string) (string, bool) {
	if !SubjectMatches(t.src, subject) {
		return "", false
	}
	if t.dest == ">" {
		return subject, true
	}
	toks := strings.Split(subject, ".")
	var b strings.Builder
	for i := range t.destTokens {
		token := &t.destTokens[i]
		if i > 0 {
			b.WriteByte('.')
		}
		if t.endsInFullWildcard && i == len(t.destTokens)-1 {
			b.WriteString(strings.Join(toks[t.srcTokenCount-1:], "."))
			continue
		}
		token.writeTo(&b, subject, toks)
	}
	return b.String(), b.Len() > 0
}

// writeTo writes the token's result for a subject, whose tokens are toks.
func (t *destToken) writeTo(b *strings.Builder, subject string, toks []string) {
	switch t.fn {
	case fnLiteral:
		b.WriteString(t.text)
		return
	case fnPartition:
		b.WriteString(t.partitionOf(subject, toks))
		return
	case fnRandom:
		b.WriteString(strconv.Itoa(randomBelow(t.number)))
		return
	default: // the other functions read one token of the subject
	}
	tok := toks[t.positions[0]]
	keepsWhole := t.number <= 0 || t.number >= len(tok)
	switch {
	case t.fn == fnSplit:
		writeSplit(b, strings.Split(tok, t.text))
	case t.fn == fnWildcard, keepsWhole:
		b.WriteString(tok)
	case t.fn == fnSplitFromLeft:
		b.WriteString(tok[:t.number] + "." + tok[t.number:])
	case t.fn == fnSplitFromRight:
		b.WriteString(tok[:len(tok)-t.number] + "." + tok[len(tok)-t.number:])
	case t.fn == fnSliceFromLeft:
		writeSlices(b, tok, 0, t.number)
	case t.fn == fnSliceFromRight:
		writeSlices(b, tok, len(tok)%t.number, t.number)
	case t.fn == fnLeft:
		b.WriteString(tok[:t.number])
	case t.fn == fnRight:
		b.WriteString(tok[len(tok)-t.number:])
	}
}

// partitionOf hashes the chosen tokens, or the whole subject, into one of t.number buckets.
func (t *destToken) partitionOf(subject string, toks []string) string {
	if t.number <= 0 {
		return "0"
	}
	h := fnv.New32a()
	if len(t.positions) == 0 {
		_, _ = h.Write([]byte(subject))
	}
	for _, p := range t.positions {
		_, _ = h.Write([]byte(toks[p]))
	}
	return strconv.FormatUint(uint64(h.Sum32()%uint32(t.number)), 10)
}

func randomBelow(n int) int {
	if n <= 0 {
		return 0
	}
	return rand.IntN(n) //nolint:gosec // Spreads subjects; nothing secret.
}

// writeSplit writes the non-empty parts as tokens.
func writeSplit(b *strings.Builder, parts []string) {
	first := true
	for _, p := range parts {
		if p == "" {
			continue
		}
		if !first {
			b.WriteByte('.')
		}
		b.WriteString(p)
		first = false
	}
}

// writeSlices writes tok as tokens of n bytes. If lead is not 0, the first token has lead bytes.
func writeSlices(b *strings.Builder, tok string, lead, n int) {
	if lead > 0 {
		b.WriteString(tok[:lead] + ".")
		tok = tok[lead:]
	}
	for len(tok) > n {
		b.WriteString(tok[:n] + ".")
		tok = tok[n:]
	}
	b.WriteString(tok)
}

// JetStream's errors for invalid destinations.
var (
	errTransform        = errors.New("invalid mapping destination")
	errTransformUnknown = fmt.Errorf("%w: unknown function", errTransform)
	errTransformIndex   = fmt.Errorf("%w: wildcard index out of range", errTransform)
	errTransformFewArgs = fmt.Errorf("%w: not enough arguments passed to the function", errTransform)
	errTransformManyArg = fmt.Errorf("%w: too many arguments passed to the function", errTransform)
	errTransformBadArg  = fmt.Errorf("%w: function argument is invalid or in the wrong format", errTransform)
	errTransformSubject = fmt.Errorf("%w: invalid transform", errTransform)
)

// parseDestToken parses one token of a destination. The result's positions are still numbers of wildcards.
func parseDestToken(tok string) (destToken, error) {
	if len(tok) > 1 && tok[0] == '$' {
		if n, err := strconv.Atoi(tok[1:]); err == nil {
			return destToken{fn: fnWildcard, positions: []int{n}}, nil
		}
	}
	if !strings.HasPrefix(tok, "{{") || !strings.HasSuffix(tok, "}}") || len(tok) <= 4 {
		if tok != ">" && strings.ContainsAny(tok, "\t\n\f\r ") {
			return destToken{}, errTransformSubject
		}
		return destToken{text: tok}, nil
	}
	name, rest, ok := strings.Cut(strings.TrimSpace(tok[2:len(tok)-2]), "(")
	args, closed := strings.CutSuffix(rest, ")")
	if !ok || !closed {
		return destToken{}, errTransformUnknown
	}
	return parseTransformFn(strings.ToLower(strings.TrimSpace(name)), strings.Split(args, ","))
}

func parseTransformFn(name string, args []string) (destToken, error) {
	switch name {
	case "wildcard":
		return parseWildcard(args)
	case "partition":
		return parsePartition(args)
	case "random":
		return parseRandom(args)
	case "split":
		return parseSplit(args)
	case "splitfromleft":
		return parseIndexInt(fnSplitFromLeft, args)
	case "splitfromright":
		return parseIndexInt(fnSplitFromRight, args)
	case "slicefromleft":
		return parseIndexInt(fnSliceFromLeft, args)
	case "slicefromright":
		return parseIndexInt(fnSliceFromRight, args)
	case "left":
		return parseIndexInt(fnLeft, args)
	case "right":
		return parseIndexInt(fnRight, args)
	}
	return destToken{}, errTransformUnknown
}

func parseTransformArg(s string) (int, error) {
	n, err := strconv.Atoi(strings.TrimSpace(s))
	if err != nil || n > math.MaxInt32 {
		return 0, errTransformBadArg
	}
	return n, nil
}

func parseWildcard(args []string) (destToken, error) {
	if len(args) > 1 {
		return destToken{}, errTransformManyArg
	}
	if args[0] == "" {
		return destToken{}, errTransformFewArgs
	}
	n, err := parseTransformArg(args[0])
	return destToken{fn: fnWildcard, positions: []int{n}}, err
}

func parsePartition(args []string) (destToken, error) {
	t := destToken{fn: fnPartition}
	var err error
	t.number, err = parseTransformArg(args[0])
	if err != nil {
		return destToken{}, err
	}
	for _, a := range args[1:] {
		n, err := parseTransformArg(a)
		if err != nil {
			return destToken{}, err
		}
		t.positions = append(t.positions, n)
	}
	return t, nil
}

func parseRandom(args []string) (destToken, error) {
	if len(args) != 1 {
		return destToken{}, errTransformFewArgs
	}
	n, err := parseTransformArg(args[0])
	return destToken{fn: fnRandom, number: n}, err
}

func checkTwoArgs(args []string) error {
	switch {
	case len(args) < 2:
		return errTransformFewArgs
	case len(args) > 2:
		return errTransformManyArg
	}
	return nil
}

func parseSplit(args []string) (destToken, error) {
	if err := checkTwoArgs(args); err != nil {
		return destToken{}, err
	}
	n, err := parseTransformArg(args[0])
	delim := strings.TrimLeft(args[1], " \t")
	if err != nil || strings.ContainsAny(delim, " .") {
		return destToken{}, errTransformBadArg
	}
	return destToken{fn: fnSplit, positions: []int{n}, text: delim}, nil
}

// parseIndexInt parses the two arguments of a function that takes the number of a wildcard and a length.
func parseIndexInt(fn transformFn, args []string) (destToken, error) {
	if err := checkTwoArgs(args); err != nil {
		return destToken{}, err
	}
	index, err := parseTransformArg(args[0])
	if err != nil {
		return destToken{}, err
	}
	n, err := parseTransformArg(args[1])
	return destToken{fn: fn, positions: []int{index}, number: n}, err
}
