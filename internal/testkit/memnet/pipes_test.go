package memnet

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// In bufconn, the timer of a replaced deadline can still end a read.
func TestOnlyThePresentDeadlineEndsARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := NewPipes(1)
		go func() { _, _ = pipes.Dial(t.Context()) }()
		conn, err := pipes.Accept()
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			began := time.Now()
			if err := errors.Join(conn.SetReadDeadline(time.Unix(1, 0)), conn.SetDeadline(began.Add(time.Minute))); err != nil {
				t.Fatal(err)
			}
			_, err := conn.Read(make([]byte, 1))
			failure, ok := errors.AsType[net.Error](err)
			if !ok || !failure.Timeout() || time.Since(began) != time.Minute {
				t.Fatalf("the read ended after %v with %v, want a timeout after a minute", time.Since(began), err)
			}
		}
	})
}
