package server

import (
	"net/netip"
	"strings"
	"testing"
)

// TestAdvertisedAddresses: a server never tells others an address that they cannot dial.
func TestAdvertisedAddresses(t *testing.T) {
	one := []string{"127.0.0.1", "::1", "10.0.0.1", "fe80::1", "2001:db8::1"}
	two := append([]string{"172.17.0.1"}, one...)
	all := Config{Gossip: "0.0.0.0:7400", Join: []string{"n2:7400"}}
	onAll := listening{"0.0.0.0:7300", "[::]:7500"}
	with := func(c Config, change func(*Config)) Config { change(&c); return c }
	tests := []struct {
		name    string
		cfg     Config
		at      listening
		machine []string
		want    string // client peer gossip
		guesses int
		err     string
	}{
		{"listeners have addresses", Config{Gossip: "10.0.0.1:7400"}, listening{"10.0.0.1:7300", "10.0.0.2:7500"}, two, "10.0.0.1:7300 10.0.0.2:7500 ", 0, ""},
		{"settings win", Config{Gossip: "10.0.0.1:7400", Advertise: "a:1", PeerAdvertise: "b:2", GossipAdvertise: "c:3"}, listening{"10.0.0.1:7300", "10.0.0.2:7500"}, two, "a:1 b:2 c:3", 0, ""},
		{"the only address", all, onAll, one, "10.0.0.1:7300 10.0.0.1:7500 10.0.0.1:7400", 0, ""},
		{"only IPv6", with(all, func(c *Config) { c.Gossip = "[::]:7400" }), listening{"[::]:7300", "[::]:7500"}, []string{"::1", "2001:db8::1"}, "[2001:db8::1]:7300 [2001:db8::1]:7500 [2001:db8::1]:7400", 0, ""},
		{"several addresses", all, onAll, two, "", 0, "set --peer-advertise"},
		{"several for clients", Config{Gossip: "127.0.0.1:7400", PeerAdvertise: "127.0.0.1:7500"}, listening{"0.0.0.0:7300", "127.0.0.1:7500"}, two, "172.17.0.1:7300 127.0.0.1:7500 ", 1, ""},
		{"several, but the host is known", with(all, func(c *Config) { c.PeerAdvertise = "n1.spex:7500" }), onAll, two, "n1.spex:7300 n1.spex:7500 ", 0, ""},
		{"several, but gossip has one", with(all, func(c *Config) { c.Gossip = "10.0.0.1:7400" }), onAll, two, "10.0.0.1:7300 10.0.0.1:7500 ", 0, ""},
		{"several, and no other node", Config{Gossip: "0.0.0.0:7400", Expect: 1}, onAll, two, "172.17.0.1:7300 172.17.0.1:7500 ", 2, ""},
		{"no network", Config{Gossip: "0.0.0.0:7400", Expect: 1}, onAll, []string{"127.0.0.1"}, "127.0.0.1:7300 127.0.0.1:7500 127.0.0.1:7400", 0, ""},
		{"advertised wildcard", with(all, func(c *Config) { c.Advertise = "0.0.0.0:7300" }), onAll, one, "", 0, "--advertise 0.0.0.0:7300: others cannot dial"},
		{"gossip chooses its port", Config{Gossip: "0.0.0.0:0"}, listening{"10.0.0.1:7300", "10.0.0.1:7500"}, two, "10.0.0.1:7300 10.0.0.1:7500 ", 0, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := advertised(tt.cfg, tt.at, func() (ips []netip.Addr) {
				for _, a := range tt.machine {
					ips = append(ips, netip.MustParseAddr(a))
				}
				return ips
			})
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Fatalf("the error is %v, want %q", err, tt.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if s := got.client + " " + got.peer + " " + got.gossip; s != tt.want || len(got.guesses) != tt.guesses {
				t.Errorf("others are told %q with the guesses %q, want %q and %d", s, got.guesses, tt.want, tt.guesses)
			}
		})
	}
}
