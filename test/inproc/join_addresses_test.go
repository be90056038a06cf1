package inproc

import (
	"testing"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

// TestStaleJoinAddresses: nodes restart on other ports, and no node listens at the address in their
// join setting. They find the others at the last known addresses, whether one node or all but one
// have moved, and the others learn the new addresses (O4).
func TestStaleJoinAddresses(t *testing.T) {
	long.Only(t)
	inBubble(t, testStaleJoinAddresses)
}

func testStaleJoinAddresses(t *testing.T) {
	stale := false
	c := Start(t, Options{Configure: func(node int, cfg *server.Config) {
		if stale {
			cfg.Join = []string{"127.0.0.1:1"}
		}
	}})
	stale = true
	for _, back := range [][]int{{1}, {0, 2}} {
		for _, node := range back {
			c.MustStop(node)
		}
		for _, node := range back {
			c.Launch(node)
		}
		for _, node := range back {
			c.AwaitReady(node)
		}
		Eventually(t, "every node to see every other", func() bool {
			for i := range 3 {
				for _, n := range c.Status(i).GetNodes() {
					if n.GetGossip() != "alive" {
						return false
					}
				}
			}
			return true
		})
	}
}
