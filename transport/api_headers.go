package transport

import (
	"context"
	"fmt"
	"unicode/utf8"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/auth/guard"
)

// headerBudget is how many bytes of headers the message of an error may take. grpc-java and the libraries on
// top of gRPC's C core accept 8 KiB of headers in all. Beyond that, they end the call without a reason.
const headerBudget = 5500

// fitHeaders shortens the message of a call's error to what fits into the headers of an answer. The HTTP
// front of this process gets the whole message, since it writes errors into the body.
func fitHeaders(ctx context.Context, err error) error {
	st, ok := status.FromError(err)
	if err == nil || !ok || len(st.Message()) <= headerBudget/6 {
		return err
	}
	if p, ok := peer.FromContext(ctx); ok && (p.Addr == guard.InProcess{} || p.Addr.Network() == "bufconn") {
		return err
	}
	message := shortened(st.Message())
	if message == st.Message() {
		return err
	}
	e := ErrorFromStatus(err)
	return withDetail(st.Code(), e, message)
}

// shortened returns the beginning of a message that fits into headerBudget, up to the end of a character.
func shortened(message string) string {
	// The message travels three times: once percent-encoded, and twice within base64.
	cost := 0.0
	for at, c := range message {
		size := utf8.RuneLen(c)
		encoded := size
		if c < ' ' || c > '~' || c == '%' {
			encoded *= 3
		}
		if cost += float64(encoded) + 2*float64(size)*4/3; cost > headerBudget {
			return fmt.Sprintf("%s … (%d more bytes: over HTTP, the error is whole)", message[:at], len(message)-at)
		}
	}
	return message
}
