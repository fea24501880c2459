package link

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
)

const (
	// readBuffer is the size of the read buffer. It also bounds the lines other than INFO that have no subject.
	readBuffer = 64 << 10
	// maxInfo bounds an INFO line, which holds lists of permissions and URLs.
	maxInfo = 1 << 20
	// maxSkip is the largest message skipped; nats-server allows max_payload up to 64 MiB and advises 8.
	maxSkip = 64 << 20
	// maxErrText bounds the text kept of an -ERR line.
	maxErrText = 512
)

// claimedVersion is the nats-server version whose leafnode protocol the link speaks. A hub may require a minimum.
const claimedVersion = "2.15.4"

// op is the kind of a protocol element.
type op int

const (
	opInfo op = iota + 1
	opPing
	opPong
	opOK
	opErr
	opSub
	opUnsub
	opMsg // and its payload, skipped
)

// element is one protocol element from the hub.
type element struct {
	op      op
	subject string // opSub, opUnsub
	queue   string // opSub, opUnsub; empty for none
	text    string // opErr
	info    info   // opInfo
}

// info holds the fields of an INFO line that the link uses.
type info struct {
	ServerName string `json:"server_name"`
	MaxPayload int    `json:"max_payload"`
	Headers    bool   `json:"headers"`
	ClientID   uint64 `json:"client_id"`
}

// connect is the CONNECT line's content.
type connect struct {
	Version  string `json:"version"`
	ServerID string `json:"server_id"`
	Name     string `json:"name"`
	Headers  bool   `json:"headers"`
	Protocol int    `json:"protocol"`
	User     string `json:"user,omitempty"`
	Password string `json:"pass,omitempty"`
}

// encodeConnect returns the CONNECT line, followed by a PING. Its PONG confirms that the hub has accepted the link and
// has sent all subscriptions.
func encodeConnect(c Config) ([]byte, error) {
	j, err := json.Marshal(connect{ //nolint:gosec // the password is meant for the hub
		Version: claimedVersion, ServerID: c.Name, Name: c.Name, Headers: true, Protocol: 1,
		User: c.User, Password: c.Password,
	})
	if err != nil {
		return nil, fmt.Errorf("link: CONNECT: %w", err)
	}
	return fmt.Appendf(nil, "CONNECT %s\r\nPING\r\n", j), nil
}

// parser reads protocol elements. For any input, it holds at most readBuffer bytes and one line.
type parser struct {
	r       *bufio.Reader
	maxLine int // of a line with a subject
}

func newParser(r io.Reader) *parser {
	return &parser{r: bufio.NewReaderSize(r, readBuffer), maxLine: readBuffer}
}

// next returns the next element. Read errors are returned unchanged, and all others wrap ErrProtocol.
func (p *parser) next() (element, error) {
	line, err := p.readLine()
	if err != nil {
		return element{}, err
	}
	name, arg, _ := bytes.Cut(line, []byte(" "))
	switch string(name) {
	case "PING":
		return element{op: opPing}, nil
	case "PONG":
		return element{op: opPong}, nil
	case "+OK":
		return element{op: opOK}, nil
	case "-ERR":
		return element{op: opErr, text: string(arg[:min(len(arg), maxErrText)])}, nil
	case "INFO":
		e := element{op: opInfo}
		if err := json.Unmarshal(arg, &e.info); err != nil {
			return element{}, fmt.Errorf("%w: INFO: %w", ErrProtocol, err)
		}
		return e, nil
	case "LS+", "LS-":
		return parseSubscription(string(name), arg)
	case "LMSG", "HMSG":
		return element{op: opMsg}, p.skipPayload(arg)
	default:
		return element{}, fmt.Errorf("%w: unknown operation %.32q", ErrProtocol, name)
	}
}

// readLine reads a line without its terminator. The result is valid until the next read.
func (p *parser) readLine() ([]byte, error) {
	line, err := p.r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		switch name, _, _ := bytes.Cut(line, []byte(" ")); string(name) {
		case "INFO":
			line, err = p.readLongLine(line, "INFO", maxInfo)
		case "LS+", "LS-", "LMSG", "HMSG":
			line, err = p.readLongLine(line, "line", p.maxLine)
		default:
			return nil, fmt.Errorf("%w: line longer than %d bytes: %.32q…", ErrProtocol, readBuffer, line)
		}
	}
	if err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r")), nil
}

// readLongLine reads the rest of a line that is longer than the buffer.
func (p *parser) readLongLine(start []byte, kind string, limit int) ([]byte, error) {
	long := bytes.Clone(start)
	for {
		part, err := p.r.ReadSlice('\n')
		if len(long)+len(part) > limit {
			return nil, fmt.Errorf("%w: %s longer than %d bytes", ErrProtocol, kind, limit)
		}
		long = append(long, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return long, err
		}
	}
}

// parseSubscription parses the rest of an LS+ or LS- line.
func parseSubscription(name string, arg []byte) (element, error) {
	var f [4][]byte
	n := splitWords(arg, f[:])
	e := element{op: opSub}
	if name == "LS-" {
		e.op = opUnsub
	}
	switch {
	case n == 1:
	case n == 2 && e.op == opUnsub:
		e.queue = string(f[1])
	case n == 3 && e.op == opSub:
		w, err := strconv.Atoi(string(f[2]))
		if err != nil || w < 1 {
			return element{}, fmt.Errorf("%w: %s: weight %.16q", ErrProtocol, name, f[2])
		}
		e.queue = string(f[1])
	default:
		return element{}, fmt.Errorf("%w: %s with %d arguments", ErrProtocol, name, n)
	}
	e.subject = string(f[0])
	return e, nil
}

// splitWords puts the words of b into f and returns their number, at most len(f).
func splitWords(b []byte, f [][]byte) int {
	n := 0
	for n < len(f) {
		b = bytes.TrimLeft(b, " \t")
		if len(b) == 0 {
			break
		}
		end := bytes.IndexAny(b, " \t")
		if end < 0 {
			end = len(b)
		}
		f[n], b = b[:end], b[end:]
		n++
	}
	return n
}

// skipPayload discards the payload of a message, whose size is the last word of the line.
func (p *parser) skipPayload(arg []byte) error {
	size := arg[bytes.LastIndexByte(arg, ' ')+1:]
	n, err := strconv.ParseUint(string(size), 10, 32)
	if err != nil || n > maxSkip {
		return fmt.Errorf("%w: message of size %.16q", ErrProtocol, size)
	}
	if _, err := p.r.Discard(int(n)); err != nil {
		return err
	}
	var end [2]byte
	if _, err := io.ReadFull(p.r, end[:]); err != nil {
		return err
	}
	if string(end[:]) != "\r\n" {
		return fmt.Errorf("%w: message of %d bytes does not end there", ErrProtocol, n)
	}
	return nil
}
