package drillkit

import (
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"
)

func TestAddresses(t *testing.T) {
	t.Cleanup(func() { tried = 0 }) // or a run with -count uses up all ports
	seen := map[string]bool{}
	for range 20 {
		addrs, err := FreeAddresses(10)
		if err != nil {
			t.Fatal(err)
		}
		for _, addr := range addrs {
			if seen[addr] {
				t.Errorf("%s was given twice", addr)
			}
			seen[addr] = true
			if netip.MustParseAddrPort(addr).Port() >= 32768 {
				t.Errorf("a server that listens at port 0 can take %s", addr)
			}
			l, err := net.Listen("tcp", addr)
			if err != nil {
				t.Error(err)
				continue
			}
			_ = l.Close()
		}
	}
}

// TestConnectionsTakeNoAddress: the port of an outgoing connection is free at the address of this process.
func TestConnectionsTakeNoAddress(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the system has one loopback address")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, port, err := net.SplitHostPort(conn.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := net.Listen("tcp", net.JoinHostPort(own(os.Getpid()), port))
	if err != nil {
		t.Fatalf("a connection from %s takes the port of a server: %v", conn.LocalAddr(), err)
	}
	_ = server.Close()
}

func TestOwn(t *testing.T) {
	seen := map[string]int{}
	for pid := 1; pid < 1<<22; pid += 997 {
		addr := own(pid)
		if other, twice := seen[addr]; twice {
			t.Errorf("%d and %d have %s", pid, other, addr)
		}
		if ip := net.ParseIP(addr); ip == nil || !ip.IsLoopback() {
			t.Errorf("%d has %s", pid, addr)
		}
		seen[addr] = pid
	}
}
