package ports

import "testing"

func TestSizeCountsEveryPartOfAMessage(t *testing.T) {
	t.Parallel()
	m := &Msg{Subject: "s", Reply: "re", Header: []byte("head"), Data: []byte("12345678")}
	if empty := new(Msg).Size(); empty <= 0 || m.Size() != empty+15 {
		t.Errorf("an empty message counts %d bytes, and one of 15 bytes %d", empty, m.Size())
	}
}
