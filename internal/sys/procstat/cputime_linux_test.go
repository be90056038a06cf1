package procstat

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"
)

func TestOfThisProcess(t *testing.T) {
	before, err := ProcessorTime(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	after := before
	for after == before { // ends with the next tick of work
		if after, err = ProcessorTime(os.Getpid()); err != nil {
			t.Fatal(err)
		}
	}
	if after < before {
		t.Errorf("%s of processor time, and %s later", before, after)
	}
	if _, err := ProcessorTime(-1); err == nil {
		t.Error("there is a process -1")
	}
}

func TestListenersFindThisProcess(t *testing.T) {
	for _, at := range []string{"127.0.0.1:0", ":0", "[::1]:0"} {
		l, err := net.Listen("tcp", at)
		if err != nil {
			t.Logf("%s: %v", at, err) // a machine without IPv6
			continue
		}
		_, port, _ := net.SplitHostPort(l.Addr().String())
		host := "127.0.0.1"
		if at == "[::1]:0" {
			host = "::1"
		}
		addr := net.JoinHostPort(host, port)
		if got := Listeners([]string{addr, "192.0.2.1:" + port}); !slices.Equal(got, []int{os.Getpid()}) {
			t.Errorf("%s: processes %v listen, want %d", at, got, os.Getpid())
		}
		l.Close()
		if got := Listeners([]string{addr}); len(got) != 0 {
			t.Errorf("%s: processes %v listen after Close", at, got)
		}
	}
	if got := Listeners([]string{"192.0.2.1:7300", "no address"}); len(got) != 0 {
		t.Errorf("processes %v listen for another machine", got)
	}
}

func FuzzParseStat(f *testing.F) {
	f.Add("7 (a (b) c) S 1 7 7 0 -1 4194560 1 2 3 4 150 25 0 0 20 0 9 0 100 1 1")
	f.Add("7 (a) S 1")
	f.Add("")
	f.Add("7 (a) S 1 7 7 0 -1 4194560 1 2 3 4 x 25 0")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parseStat([]byte(text))
		if err == nil && got < 0 {
			t.Errorf("%q: %s", text, got)
		}
		if err != nil && got != 0 {
			t.Errorf("%q: %s and the error %v", text, got, err)
		}
	})
}

func FuzzParseSockets(f *testing.F) {
	f.Add("  sl  local_address rem_address   st\n   0: 0100007F:1C84 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4242 1")
	f.Fuzz(func(t *testing.T, table string) {
		for _, l := range parseSockets(table) {
			if !l.at.IsValid() || l.inode == "" || !l.accepts(l.at) {
				t.Errorf("%q: %+v", table, l)
			}
		}
	})
}

func TestParse(t *testing.T) {
	used, err := parseStat([]byte("7 (a (b) c) S 1 7 7 0 -1 4194560 1 2 3 4 150 25 0 0 20 0 9 0 100 1 1"))
	if err != nil || used != 1750*time.Millisecond {
		t.Errorf("%s, %v", used, err)
	}
	for _, bad := range []string{"", "7 (a) S 1", "7 (a) S 1 7 7 0 -1 4194560 1 2 3 4 x 25 0"} {
		if used, err := parseStat([]byte(bad)); err == nil {
			t.Errorf("%q: %s", bad, used)
		}
	}
	const line = "   0: %s 00000000:0000 %s 00000000:00000000 00:00000000 00000000     0        0 4242 1\n"
	got := parseSockets("sl local_address\n" + fmt.Sprintf(line, "00000000000000000000000000000000:0050", "0A") + fmt.Sprintf(line, "00000000:0051", "01"))
	if want := []listener{{netip.MustParseAddrPort("[::]:80"), "4242"}}; !slices.Equal(got, want) {
		t.Errorf("sockets %v, want %v", got, want)
	}
}
