// Package pack stores consecutive messages of similar text in one compact row, which is called a pack. It is used for the
// records of job histories.
//
// A message is kept as a template, which has its constant text, and the binary values that fill the template. It is
// rendered when it is read. A pack contains its templates, so rendering does not depend on the release that wrote it.
//
// Writer (template.go) builds a Record, Append (pack.go) encodes records as a pack, Each decodes it, and
// Record.AppendMessage renders a record. A pack's key is its last sequence. In the Raft log, a pack may link to
// the payloads of stored messages instead of repeating them (link.go).
//
// The format is described in docs/contributing/formats.md, "Packed records".
package pack
