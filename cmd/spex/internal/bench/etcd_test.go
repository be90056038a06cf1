package bench

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
)

// fakeEtcd keeps the sizes of the values that it is sent.
type fakeEtcd struct {
	mu    sync.Mutex
	sizes map[string]int
	reads int
}

// fields returns the fields of a message that has only fields with bytes.
func fields(t *testing.T, message []byte) (numbers []protowire.Number, values [][]byte) {
	t.Helper()
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 || kind != protowire.BytesType {
			t.Fatalf("tag of type %d: %v", kind, protowire.ParseError(n))
		}
		value, m := protowire.ConsumeBytes(message[n:])
		if m < 0 {
			t.Fatal(protowire.ParseError(m))
		}
		numbers, values, message = append(numbers, number), append(values, value), message[n+m:]
	}
	return numbers, values
}

func (f *fakeEtcd) put(t *testing.T, request []byte) {
	numbers, values := fields(t, request)
	if !slices.Equal(numbers, []protowire.Number{1, 2}) {
		t.Errorf("a put has the fields %v", numbers)
		return
	}
	f.sizes[string(values[0])] = len(values[1])
}

func (f *fakeEtcd) serve(t *testing.T, method string, request []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch method {
	case "/etcdserverpb.KV/Put":
		f.put(t, request)
	case "/etcdserverpb.KV/Txn":
		numbers, operations := fields(t, request)
		for i, operation := range operations {
			kinds, puts := fields(t, operation)
			if numbers[i] != 2 || !slices.Equal(kinds, []protowire.Number{2}) {
				t.Errorf("field %d of a transaction has the fields %v", numbers[i], kinds)
				return
			}
			f.put(t, puts[0])
		}
	case "/etcdserverpb.KV/Range":
		f.reads++
	case "/etcdserverpb.KV/DeleteRange":
		numbers, values := fields(t, request)
		if !slices.Equal(numbers, []protowire.Number{1}) {
			t.Errorf("a deletion has the fields %v", numbers)
			return
		}
		delete(f.sizes, string(values[0]))
	default:
		t.Errorf("call of %s", method)
	}
}

func TestEtcdRequests(t *testing.T) {
	fake := &fakeEtcd{sizes: map[string]int{}}
	srv := grpc.NewServer(grpc.ForceServerCodec(rawCodec{}), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var request []byte
		if err := stream.RecvMsg(&request); err != nil {
			return err
		}
		method, _ := grpc.MethodFromServerStream(stream)
		if method == "/etcdserverpb.Auth/Authenticate" {
			_, login := fields(t, request)
			return stream.SendMsg(appendField(appendField(nil, 1, []byte("header")), 2, slices.Concat(login...)))
		}
		if token := metadata.ValueFromIncomingContext(stream.Context(), "authorization"); !slices.Equal(token, []string{"rootsecret"}) {
			t.Errorf("%s with the token %q", method, token)
		}
		fake.serve(t, method, request)
		return stream.SendMsg([]byte{})
	}))
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	t.Cleanup(func() {
		srv.Stop()
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	e, err := dialEtcd(t.Context(), &endpoints{addrs: []string{lis.Addr().String(), lis.Addr().String()}, timeout: 10 * time.Second}, "root:secret")
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	if fake.reads != 2 {
		t.Errorf("%d reads, want one for each member", fake.reads)
	}
	ctx := t.Context()
	if err := e.begin(ctx, "a"); err != nil {
		t.Fatal(err)
	}
	if n, err := e.batch(ctx, []step{{id: "b"}, {id: "c"}}); n != 2 || err != nil {
		t.Fatalf("%d puts, %v", n, err)
	}
	if want := map[string]int{"a": 256, "b": 256, "c": 256}; !maps.Equal(fake.sizes, want) {
		t.Errorf("values %v, want %v", fake.sizes, want)
	}
	for _, id := range []string{"a", "b", "c"} {
		if err := e.remove(ctx, id); err != nil {
			t.Fatal(err)
		}
	}
	if len(fake.sizes) > 0 {
		t.Errorf("values %v are left", fake.sizes)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if err := e.step(ended, "a", tick); err == nil || !strings.Contains(err.Error(), lis.Addr().String()) {
		t.Errorf("error %v does not name the member", err)
	}
}
