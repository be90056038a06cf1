package transport

import (
	"net"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestLongErrorsReachEveryClient: a client that accepts 8 KiB of headers gets the reason of each error, and
// as much of its message as fits.
func TestLongErrorsReachEveryClient(t *testing.T) {
	b := &fakeBackend{}
	h := startAPI(t, b, APIOptions{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = h.server.Serve(l) }()
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithMaxHeaderListSize(8<<10))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, tc := range []struct {
		message string
		least   int // bytes that arrive
	}{
		{"short", 5},
		{strings.Repeat("a", 1400), 1400},
		{strings.Repeat("a", 100_000), 1400},
		{strings.Repeat("ж状態%", 10_000), 900},
		{strings.Repeat("a\xff", 3000), 900}, // is not UTF-8
	} {
		b.mu.Lock()
		b.fail = refusal.Errorf(typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT, "%s", tc.message)
		b.mu.Unlock()
		_, err := spexv1.NewInstanceServiceClient(conn).GetInstance(apiContext(t), &spexv1.GetInstanceRequest{Namespace: "default", Id: "i"})
		e := ErrorFromStatus(err)
		text, _, cut := strings.Cut(e.Message, " … (")
		if e.Reason != typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT || !e.NotApplied || len(text) < tc.least || !utf8.ValidString(text) ||
			!strings.HasPrefix(strings.ToValidUTF8(tc.message, "\uFFFD"), text) || cut != (len(text) < len(tc.message)) {
			t.Errorf("%.20q with %d bytes arrives as %v with %d bytes: %.60q", tc.message, len(tc.message), e.Reason, len(text), e.Message)
		}
	}
}
