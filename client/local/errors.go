package local

import (
	"errors"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// clientError converts the error of a machine to the error that a caller gets.
func clientError(err error) error {
	var given *client.Error
	if err == nil || errors.As(err, &given) {
		return err
	}
	e := api.ErrorOf(err)
	if e == errClosed {
		return client.ErrClosed
	}
	if e == nil {
		e = &refusal.Error{Reason: typesv1.Reason_REASON_INTERNAL, Message: err.Error()}
	}
	d := e.Detail()
	d.Shard = 0 // callers must not depend on the id of the only shard
	return client.ErrorFromDetail(d, api.CodeOf(e.Reason))
}

// clientResult returns a response, or the error that a caller gets.
func clientResult[T any](resp *T, err error) (*T, error) {
	if err != nil {
		return nil, clientError(err)
	}
	return resp, nil
}
