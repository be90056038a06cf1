package client

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func ExampleOutboxRow() {
	shop := WithSender(&Sender{Service: "shop"}) // by default from OTEL_SERVICE_NAME

	// Each row is the argument of: insert into spex_outbox (step) values ($1)
	fmt.Println(OutboxRow("order-1", "", "", WithBegins("order"), shop))
	fmt.Println(OutboxRow("order-1", "pay", "", WithData(map[string]string{"amount": "59.90"}), shop))
	// Output:
	// {"id":"order-1","spec":"order","begins":true,"sender":{"service":"shop"}}
	// {"id":"order-1","action":"pay","data":{"amount":"59.90"},"sender":{"service":"shop"}}
}

func TestOutboxRow(t *testing.T) {
	t.Setenv("OTEL_SERVICE_NAME", "")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "")
	for _, tt := range []struct {
		option StepOption
		want   string
	}{
		{WithVersion(7), `,"version":"7"`},
		{WithTraceID("abc"), `,"trace_id":"abc"`},
		{WithEventTime(time.Unix(1, 0)), `,"event_time":"1970-01-01T00:00:01Z"`},
		{WithEventTime(time.Unix(1<<50, 0)), ``},
		{WithQuietUntil(time.Time{}), ``},
		{WithRequestID("\n"), `,"request_id":"sha256:01ba4719c80b6fe911b091a7c05124b64eeece964e09c058ef8f9805daca546b"`},
		{WithAfter(strings.Split("a"+strings.Repeat("b", 16), "")...), `,"after":["b"` + strings.Repeat(`,"b"`, 15) + `]`},
		{WithData(map[string]string{"ä": "😀", "raw": "\xff"}), `,"data":{"__dropped__":"raw","\u00e4":"\ud83d\ude00"}`},
		{WithInstanceMeta(map[string]string{"x": strings.Repeat("x", 9000)}), `,"meta":{"__dropped__":"x"}`},
		{WithPosition(&Position{Source: "\xff"}), `,"position":{"source":"\u001a"}`},
	} {
		if got, want := OutboxRow("a", "pay", "", tt.option), `{"id":"a","action":"pay"`+tt.want+`}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "service.name=shop,host.name=h")
	if got := OutboxRow("a\xff", "", "paid"); got != `{"id":"a\u001a","to_state":"paid","sender":{"service":"shop","replica":"h"}}` {
		t.Errorf("got %s", got)
	}
}
