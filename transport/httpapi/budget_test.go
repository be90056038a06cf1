package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

func TestLargeBodiesShareABudget(t *testing.T) {
	const memory = capacity.Share * 512 << 10
	const step = `{"id":"x","action":"a"}`
	const specification = "name: s\ntransitions: [[a, b, c]]\n"
	padding := strings.Repeat(" ", 300<<10)
	for _, c := range []struct {
		name, path, small, large string
	}{
		{"a batch", "/v1/transitions:batch", `{"transitions":[` + step + `]}`, `{"transitions":[` + step + padding + `]}`},
		{"a line", "/v1/transitions:stream", step + "\n", padding + step + "\n"},
		// YAML takes much more memory than its text.
		{"a specification", "/v1/namespaces/default/specifications", specification, specification + padding[:10<<10]},
	} {
		for _, length := range []string{"known", "unknown"} {
			t.Run(c.name+" of "+length+" length", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					budget := capacity.NewBudget(memory)
					h := startInMemory(t, newFake(), transport.APIOptions{}, httpapi.Config{Budget: budget})
					post := func(text string) int {
						var body io.Reader = strings.NewReader(text)
						if length == "unknown" {
							body = io.MultiReader(body)
						}
						resp, err := h.client.Post(h.url+c.path, "application/json", body)
						if err != nil {
							t.Fatal(err)
						}
						// A deadline of bufconn may still fire after it was removed, and would fail the next request on its connection.
						defer h.client.CloseIdleConnections()
						defer resp.Body.Close()
						_, _ = io.Copy(io.Discard, resp.Body)
						return resp.StatusCode
					}
					other, release := context.WithCancel(t.Context())
					defer release()
					if err := budget.Take(other, memory); err != nil {
						t.Fatal(err)
					}

					if status := post(c.large); status != http.StatusTooManyRequests {
						t.Errorf("without room: status %d", status)
					}
					if status := post(c.small); status != http.StatusOK {
						t.Errorf("a small request: status %d", status)
					}
					time.AfterFunc(capacity.Patience/2, release)
					if status := post(c.large); status != http.StatusOK {
						t.Errorf("with room after a second: status %d", status)
					}
					if err := budget.Take(t.Context(), memory); err != nil {
						t.Errorf("the room was not given back: %v", err)
					}
					time.Sleep(time.Second) // net/http lingers before it closes a connection with unread data
				})
			})
		}
	}
}

func TestALineThatStopsArrivingLosesItsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := capacity.NewBudget(capacity.Share * capacity.MediumRequest)
		h := startInMemory(t, newFake(), transport.APIOptions{}, httpapi.Config{Budget: budget})
		conn, err := h.dial()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		const head = "POST /v1/transitions:stream HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n"
		if _, err := io.WriteString(conn, head+strings.Repeat(" ", 3*capacity.SmallRequest)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if budget.Take(t.Context(), capacity.MediumRequest) == nil {
			t.Fatal("the line has no room")
		}
		answer, _ := io.ReadAll(conn)
		if !strings.Contains(string(answer), "a line did not arrive within 1m0s") {
			t.Errorf("the response is %s", answer)
		}
		if err := budget.Take(t.Context(), capacity.MediumRequest); err != nil {
			t.Errorf("the room was not given back: %v", err)
		}
		time.Sleep(time.Second)
	})
}
