package queue

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// sequences is the value of --seq, in ascending order. The flag may be repeated, and each value may be a list.
type sequences []uint64

// UnmarshalText adds a list that is separated by commas. It rejects an empty one, which would select everything.
func (s *sequences) UnmarshalText(text []byte) error {
	for word := range strings.SplitSeq(string(text), ",") {
		n, err := strconv.ParseUint(strings.TrimSpace(word), 10, 63)
		if err != nil || n == 0 {
			return fmt.Errorf("%.32q is not a sequence; give numbers from 1, such as 7 or 7,8,12", word)
		}
		*s = append(*s, n)
	}
	slices.Sort(*s)
	*s = slices.Compact(*s)
	return nil
}

// numbered names messages by their sequences, as in "jobs 7, 8".
func numbered(noun string, seqs []uint64) string {
	if len(seqs) != 1 {
		noun += "s"
	}
	words := make([]string, len(seqs))
	for i, seq := range seqs {
		words[i] = strconv.FormatUint(seq, 10)
	}
	return noun + " " + strings.Join(words, ", ")
}

// notFound reports that messages do not exist.
func notFound(noun string, seqs []uint64) string {
	if len(seqs) == 1 {
		return numbered(noun, seqs) + " was not found"
	}
	return numbered(noun, seqs) + " were not found"
}
