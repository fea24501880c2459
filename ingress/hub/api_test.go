package hub

import "testing"

func TestImportedCoversAckSubjects(t *testing.T) {
	t.Parallel()
	h := start(t, Config{ConfigFile: write(t, "nats.conf", `accounts {
		A { jetstream: enabled, users: [{user: a, password: a}], exports: [{service: "$JS.ACK.S.>"}] }
		B { jetstream: enabled, users: [{user: b, password: b}], imports: [{service: {account: A, subject: "$JS.ACK.S.>"}}] }
	}`)})
	if !h.Imported("B", "$JS.ACK.S.C.1") || h.Imported("B", "$JS.ACK.T.C.1") || h.Imported("A", "$JS.ACK.S.C.1") {
		t.Error("only the acks of stream S in account B are imported")
	}
	if !h.Isolated("A") {
		t.Error("a server without leafnodes or gateways is not isolated")
	}
}

func TestLeafnodeListenerEndsIsolation(t *testing.T) {
	t.Parallel()
	h := start(t, Config{ConfigFile: write(t, "nats.conf", `leafnodes { listen: "127.0.0.1:-1" }`)})
	if h.Isolated("$G") {
		t.Error("a leafnode can reach the account")
	}
}
