package cluster

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

func TestShrinkWithoutAClusterCountsPods(t *testing.T) {
	for name, c := range map[string]struct {
		addresses string
		lookup    error
		passes    bool
	}{
		"no service yet":     {"", &net.DNSError{IsNotFound: true}, true},
		"DNS fails":          {"", &net.DNSError{IsTimeout: true}, false},
		"as many":            {"10.0.0.1 10.0.0.2", nil, true},
		"both families":      {"::ffff:10.0.0.1 10.0.0.2 fd00::1 fd00::2", nil, true},
		"one more":           {"10.0.0.1 10.0.0.2 10.0.0.3", nil, false},
		"one more with IPv6": {"fd00::1 fd00::2 fd00::3", nil, false},
	} {
		var addresses []netip.Addr
		for a := range strings.FieldsSeq(c.addresses) {
			addresses = append(addresses, netip.MustParseAddr(a))
		}
		if err := checkNoPodGoes(addresses, c.lookup, 2); (err == nil) != c.passes {
			t.Errorf("%s: %v", name, err)
		}
	}
}
