package command

// Rows appends changes that record.AppendRowChange has encoded.
func (b *Builder) Rows(changes []byte) {
	b.begin(Rows)
	b.buf = append(b.buf, changes...)
	b.end()
}
