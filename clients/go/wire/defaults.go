package wire

import (
	"bytes"
	"slices"
)

const (
	// hiddenMark starts a run of spaces and tabs that holds the unset fields of a Pydantic model. clients/libraries.md has
	// the format.
	hiddenMark  = "\t \t \t\t"
	minTextBits = 32
	maxRevealed = 64 << 20
)

// WithDefaults returns JSON with the members that Python has stored in its whitespace. It returns other data as it is.
func WithDefaults(data []byte) []byte {
	if !bytes.Contains(data, []byte(hiddenMark)) {
		return data
	}
	var revealed []byte
	var texts [][]byte
	for rest, added := data, 0; ; {
		before, run, found := bytes.Cut(rest, []byte(hiddenMark))
		revealed = append(revealed, before...)
		if !found {
			return revealed
		}
		rest = bytes.TrimLeft(run, " \t")
		run = run[:len(run)-len(rest)]
		var text []byte
		switch {
		case len(run) == 0 || !bytes.HasPrefix(rest, []byte("}")):
			text = append([]byte(hiddenMark), run...)
		case len(run) >= minTextBits:
			for bits := range slices.Chunk(run, 8) {
				text = append(text, byte(toNumber(bits)))
			}
			texts = append(texts, text)
		case toNumber(run) < len(texts):
			text = texts[toNumber(run)]
		default:
			return data
		}
		added += len(text)
		if added > maxRevealed {
			return data
		}
		revealed = append(revealed, text...)
	}
}

func toNumber(bits []byte) int {
	number := 0
	for _, bit := range bits {
		number <<= 1
		if bit == '\t' {
			number++
		}
	}
	return number
}
