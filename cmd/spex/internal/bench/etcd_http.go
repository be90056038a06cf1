package bench

import (
	"context"
	"encoding/base64"

	"github.com/spexio/spex/internal/spec"
)

// etcdHTTP sends puts to the JSON gateway of etcd, which shares its port with gRPC.
type etcdHTTP struct {
	*etcd
	gateways *httpCaller
}

func newEtcdHTTP(e *etcd) *etcdHTTP { return &etcdHTTP{e, e.members.dialHTTP()} }

// Close closes the connections.
func (e *etcdHTTP) Close() error {
	e.gateways.close()
	return e.etcd.Close()
}

func (e *etcdHTTP) begin(ctx context.Context, id string) error { return e.step(ctx, id, tick) }

func (e *etcdHTTP) step(ctx context.Context, id string, _ spec.Transition) error {
	return e.gateways.post(ctx, "/v3/kv/put", e.appendPut(make([]byte, 0, 2*etcdValueBytes), id), nil)
}

func (e *etcdHTTP) batch(ctx context.Context, steps []step) (acknowledged int64, err error) {
	body := jsonList("success", steps, func(body []byte, s step) []byte {
		return append(e.appendPut(append(body, `{"request_put":`...), s.id), '}')
	})
	if err := e.gateways.post(ctx, "/v3/kv/txn", body, nil); err != nil {
		return 0, err
	}
	return int64(len(steps)), nil
}

func (e *etcdHTTP) appendPut(body []byte, id string) []byte {
	body = base64.StdEncoding.AppendEncode(append(body, `{"key":"`...), []byte(id))
	body = base64.StdEncoding.AppendEncode(append(body, `","value":"`...), e.value)
	return append(body, `"}`...)
}
