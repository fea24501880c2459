package discovery

import "testing"

func TestOnlyForgottenMembersAreDroppedEarly(t *testing.T) {
	t.Parallel()
	c := local(t, "a")
	c.Forgotten = func(id string) bool { return id == "b" }
	a := start(t, c)
	b, other := start(t, local(t, "b", a.Addr().String())), start(t, local(t, "c", a.Addr().String()))
	waitMembers(t, a, "all three", is("a=alive", "b=alive", "c=alive"))
	b.Shutdown()
	other.Shutdown()
	waitMembers(t, a, "b dropped and c kept", is("a=alive", "c=failed"))
}
