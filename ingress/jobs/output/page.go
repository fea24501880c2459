package output

import (
	"encoding/json"
	"slices"
	"sort"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// pageBytes bounds the JSON of the lines that one page reads, whether or not it returns them.
	pageBytes = 256 << 10
	// lineJSON is enough for the field names and numbers of a line.
	lineJSON = 128
)

// Line is a line as a follower gets it.
type Line struct {
	Position uint64 `json:"position"`
	Type     string `json:"type,omitempty"`
	Topic    string `json:"topic,omitempty"`
	Step     string `json:"step,omitempty"`
	// Of a log line.
	Level   string `json:"level,omitempty"`
	Time    uint64 `json:"time,omitempty"`
	Attempt uint64 `json:"attempt,omitempty"`
	// Of a void.
	From uint64 `json:"from,omitempty"`
	All  bool   `json:"all,omitempty"`
	// Of a gap.
	Reason string `json:"reason,omitempty"`

	Value json.RawMessage `json:"value,omitempty"`
}

// jsonSize returns an upper bound of the line's JSON.
func (l *Line) jsonSize() int {
	const escape = len(`\u0000`)
	size := lineJSON + escape*(len(l.Topic)+len(l.Step)+len(l.Reason)) + len(l.Value)
	for _, c := range l.Value {
		if c == '<' || c == '>' || c == '&' || c == "\u2028"[0] {
			size += escape
		}
	}
	return size
}

// Status describes the output of a job.
type Status struct {
	Exists bool
	// Pending is set if the job is known to be in the queue, and not dead.
	Pending bool
	// Finished is set if the holder of the lease has finished the job, and Dropped if lines were never stored.
	Finished, Dropped bool
	// Last is the position of the newest line.
	Last uint64
}

// Status returns the zero Status for a job without output.
func (s *Store) Status(seq uint64) Status {
	h := s.readHead(seq)
	if h == nil {
		return Status{}
	}
	return Status{
		Exists: true, Pending: h.has(flagPending), Finished: h.has(flagFinished), Dropped: h.has(flagDropped), Last: h.last,
	}
}

// Query selects the lines with After < position <= UpTo.
type Query struct {
	After, UpTo uint64
	// Topics is empty for all topics.
	Topics []string
	// Space is the most bytes of JSON that a reply can hold.
	Space int
}

// Page is the result of a Query.
type Page struct {
	Next  uint64 `json:"next"`
	Gap   bool   `json:"gap,omitempty"`
	More  bool   `json:"more,omitempty"`
	Lines []Line `json:"lines,omitempty"`
	// Size is an upper bound of the JSON of Lines.
	Size int `json:"-"`
}

// Read returns the next lines of a job, or its oldest ones and a gap if it does not have the position After.
func (s *Store) Read(seq uint64, q *Query) Page {
	h := s.readHead(seq)
	if h == nil || q.UpTo == 0 {
		return Page{Gap: q.After != 0}
	}
	if q.After == q.UpTo {
		return Page{Next: q.After}
	}
	c := cursor{store: s, head: h}
	page := Page{Gap: q.After > q.UpTo || !c.seek(q.After)}
	if page.Gap {
		c.openChunk(h.firstChunk)
	}
	page.Next = min(c.position, q.UpTo)
	for page.Next < q.UpTo {
		line, ok := c.nextLine()
		if !ok {
			break
		}
		if !page.addLine(&line, q) {
			page.More = true
			break
		}
	}
	return page
}

// addLine moves the page past a line, and adds that if the query selects it. It returns false if the page is full.
func (p *Page) addLine(line *Line, q *Query) bool {
	selected := line.Type != "" || len(q.Topics) == 0 || slices.Contains(q.Topics, line.Topic)
	size := line.jsonSize()
	if p.Size > 0 && p.Size+size > min(q.Space, pageBytes) {
		return false
	}
	if size > q.Space {
		line = &Line{Position: line.Position, Type: typeGap, Reason: "a line does not fit max_payload"}
	}
	p.Size += size
	p.Next = line.Position
	if selected {
		p.Lines = append(p.Lines, *line)
	}
	return true
}

// cursor reads the lines of a job in order. It treats the tail as the last chunk.
type cursor struct {
	store    *Store
	head     *head
	chunk    uint64
	reader   codec.Reader // of that chunk
	position uint64       // of the line that the reader has passed last
}

func (c *cursor) openChunk(number uint64) {
	c.chunk, c.reader = number, codec.Reader{Rest: c.head.tail}
	if number < c.head.nextChunk {
		c.reader.Rest = c.store.chunkOf(c.head, number).Get()
	}
	c.position = c.head.last
	if len(c.reader.Rest) > 0 {
		c.position = c.reader.Uvarint()
	}
}

func (c *cursor) nextLine() (line Line, ok bool) {
	if len(c.reader.Rest) == 0 && c.chunk < c.head.nextChunk {
		c.openChunk(c.chunk + 1)
	}
	if len(c.reader.Rest) == 0 {
		return line, false
	}
	line = readLine(&c.reader, c.position)
	c.position = line.Position
	return line, true
}

// seek moves behind a position, and reports whether the job has that position and all lines after it.
func (c *cursor) seek(position uint64) bool {
	chunks := int(c.head.nextChunk - c.head.firstChunk)
	// reaches opens the chunk that is a number of chunks before the tail.
	reaches := func(back int) bool {
		c.openChunk(c.head.nextChunk - uint64(min(back, chunks)))
		return c.position <= position
	}
	if !reaches(0) && !reaches(1) { // where a follower is if it keeps up
		reaches(sort.Search(chunks, reaches))
	}
	for more := true; more && c.position < position; {
		_, more = c.nextLine()
	}
	return c.position == position
}
