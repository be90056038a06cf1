package gossip

import "testing"

// A node with SecretKey alone encrypts with it. One that has Keys too ignores it.
func TestSecretKeyEncrypts(t *testing.T) {
	inTestNet(t, func(t *testing.T, network *testNet) {
		a := network.start(t, "a", "", func(c *Config) { c.Keys = Keys{key('k')} })
		network.start(t, "b", "", func(c *Config) { c.SecretKey = key('k') }, a)
		network.start(t, "c", "", func(c *Config) { c.Keys, c.SecretKey = Keys{key('k')}, key('x') }, a)
		awaitView(t, a, "a alive, b alive, c alive")
	})
}

func TestNoteStoresAddresses(t *testing.T) {
	dir := t.TempDir()
	self, other := inCluster("a", clusterX, "a:1", StatusAlive), inCluster("b", clusterX, "b:1", StatusAlive)
	if err := openBook(t, dir).Note(self, []Member{other}, never); err != nil {
		t.Fatal(err)
	}
	if got := openBook(t, dir).Addresses(); got["b"] != "b:1" {
		t.Errorf("the book has %v", got)
	}
}

func TestTellAddsAHint(t *testing.T) {
	h, want := NewLeaderHints(), LeaderHint{Shard: 1, Term: 5, Leader: "b"}
	h.Tell(want)
	if got := h.Of(1); got != want {
		t.Errorf("the hint is %+v, want %+v", got, want)
	}
}
