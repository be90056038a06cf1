package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/internal/spec"
)

// etcdValueBytes is the size of the values in etcd.
const etcdValueBytes = 256

// etcd is a cluster of etcd members. Its calls go to all members in turn, as those of etcd's own client.
// The requests are encoded by hand, which takes less processor time than etcd's client does.
type etcd struct {
	members *grpcCaller
	value   []byte
}

// dialEtcd connects to etcd, logs in unless user is empty, and checks that each member responds. The
// caller closes the connections.
func dialEtcd(ctx context.Context, members *endpoints, user string) (*etcd, error) {
	caller, err := members.dialGRPC(grpc.ForceCodec(rawCodec{}))
	if err != nil {
		return nil, err
	}
	e := &etcd{members: caller, value: make([]byte, etcdValueBytes)}
	if user != "" {
		if members.authorization, err = e.logIn(ctx, user); err != nil {
			return nil, errors.Join(fmt.Errorf("log in to etcd as ETCDCTL_USER: %w", err), e.Close())
		}
	}
	for range members.addrs {
		if err := e.call(ctx, "Range", appendField(nil, 1, []byte(specName))); err != nil { // RangeRequest.key
			return nil, errors.Join(err, e.Close())
		}
	}
	return e, nil
}

// logIn returns a token for NAME:PASSWORD.
func (e *etcd) logIn(ctx context.Context, user string) (string, error) {
	name, password, _ := strings.Cut(user, ":")
	request := appendField(appendField(nil, 1, []byte(name)), 2, []byte(password)) // AuthenticateRequest
	var response []byte
	if err := e.members.call(ctx, "/etcdserverpb.Auth/Authenticate", request, &response); err != nil {
		return "", err
	}
	for {
		number, kind, size := protowire.ConsumeField(response)
		if size < 0 {
			return "", errors.New("the response has no token")
		}
		if number == 2 && kind == protowire.BytesType { // AuthenticateResponse.token
			token, _ := protowire.ConsumeString(response[protowire.SizeTag(number):])
			return token, nil
		}
		response = response[size:]
	}
}

// Close closes the connections.
func (e *etcd) Close() error { return e.members.close() }

// call sends an encoded request to the next member. The response has nothing that bench needs.
func (e *etcd) call(ctx context.Context, method string, request []byte) error {
	return e.members.call(ctx, "/etcdserverpb.KV/"+method, request, new([]byte))
}

func (e *etcd) begin(ctx context.Context, id string) error { return e.step(ctx, id, tick) }

func (e *etcd) step(ctx context.Context, id string, _ spec.Transition) error {
	return e.call(ctx, "Put", e.putRequest(id))
}

// batch sends a transaction with a put for each step. etcd refuses two puts for one key.
func (e *etcd) batch(ctx context.Context, steps []step) (acknowledged int64, err error) {
	var txn []byte
	for _, s := range steps {
		txn = appendField(txn, 2, appendField(nil, 2, e.putRequest(s.id))) // TxnRequest.success, RequestOp.request_put
	}
	if err := e.call(ctx, "Txn", txn); err != nil {
		return 0, err
	}
	return int64(len(steps)), nil
}

func (e *etcd) remove(ctx context.Context, id string) error {
	return e.call(ctx, "DeleteRange", appendField(nil, 1, []byte(id))) // DeleteRangeRequest.key
}

func (e *etcd) finish(context.Context) error { return nil }

// putRequest encodes a PutRequest with its fields key and value.
func (e *etcd) putRequest(id string) []byte {
	request := make([]byte, 0, len(id)+len(e.value)+8)
	return appendField(appendField(request, 1, []byte(id)), 2, e.value)
}

func appendField(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}

// rawCodec passes encoded messages through.
type rawCodec struct{}

// Marshal returns the request, a []byte.
func (rawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }

// Unmarshal stores the answer in v, a *[]byte.
func (rawCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = data
	return nil
}

// Name returns the name of the codec that etcd expects.
func (rawCodec) Name() string { return "proto" }
