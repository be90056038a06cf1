package api

import (
	"fmt"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxMemoBytes bounds the content of a source's memo.
const MaxMemoBytes = 64 << 10

// CheckSetMemo checks a SetMemo request in the same way as CheckInit.
func CheckSetMemo(r *spexv1.SetMemoRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.source(r.Source, r.Specs)
	if len(r.Specs) == 0 {
		c.add(Malformed("specs", "is empty", "name the specifications that the source has steps for"))
	}
	c.add(spec.CheckSource("memo.key", r.Memo.GetKey()))
	if n := len(r.Memo.GetContent()); n > MaxMemoBytes {
		c.add(OverLimit("memo.content", fmt.Sprintf("is %d bytes long, the limit is %d", n, MaxMemoBytes), "divide the source"))
	}
	return c.err
}

// CheckListMemos checks a ListMemos request in the same way as CheckInit.
func CheckListMemos(r *spexv1.ListMemosRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.source(r.Source, nil)
	return c.err
}
