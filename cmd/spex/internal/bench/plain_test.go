package bench

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

func TestFailedStepsOfAnHTTPBatchAreNotCounted(t *testing.T) {
	n, err := countJSONResults([]byte(`{"results":[{"response":{}},{"error":{"message":"no \"response\": busy"}}]}`), 2)
	if n != 1 || err == nil || !strings.Contains(err.Error(), "busy") {
		t.Errorf("%d steps, %v", n, err)
	}
}

func TestTokenStaysOffPlainNetworks(t *testing.T) {
	addrs := []string{"127.0.0.1:1", "spex.example:1"}
	if header, err := authorization(client.Options{Token: "t"}, addrs); err == nil {
		t.Errorf("plain text: %q", header)
	}
	if header, err := authorization(client.Options{Token: "# of the shop\nt name\n", TLSFiles: &client.TLSFiles{}}, addrs); header != "Bearer t" || err != nil {
		t.Errorf("TLS: %q, %v", header, err)
	}
}

func TestMetadataOfAnOrder(t *testing.T) {
	size := 0
	for key, value := range workloadOrders.meta() {
		size += len(key) + len(value)
	}
	if size != 200 {
		t.Errorf("%d bytes, and the help says 200", size)
	}
}

func TestEtcdOverHTTP(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v3/kv/txn" {
			http.Error(w, "no leader", http.StatusServiceUnavailable)
			return
		}
		var txn struct {
			Success []map[string]struct{ Key, Value []byte }
		}
		if err := json.NewDecoder(r.Body).Decode(&txn); err != nil || len(txn.Success) != 2 {
			t.Errorf("transaction %v, %v", txn, err)
		} else if put := txn.Success[1]["request_put"]; string(put.Key) != "b" || string(put.Value) != "value" || r.Header.Get("Authorization") != "token" {
			t.Errorf("put %s with the header %v", put, r.Header)
		}
	}))
	defer gateway.Close()
	members := &endpoints{addrs: []string{gateway.Listener.Addr().String()}, timeout: time.Minute, authorization: "token"}
	e := newEtcdHTTP(&etcd{members: &grpcCaller{endpoints: members}, value: []byte("value")})
	defer e.Close()
	if n, err := e.batch(t.Context(), []step{{id: "a"}, {id: "b"}}); n != 2 || err != nil {
		t.Errorf("%d puts, %v", n, err)
	}
	if err := e.begin(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "no leader") {
		t.Errorf("a refused put: %v", err)
	}
}
