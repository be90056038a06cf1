package api

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/storage/settings"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The default and the limit of ListAffectedRequest.page_size.
const defaultAffectedPage, maxAffectedPage = 100, 1000

// CheckDiagnose checks a Diagnose request in the same way as CheckInit.
func CheckDiagnose(r *spexv1.DiagnoseRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.deviationID("id", r.Id)
	return c.err
}

// CheckAffected checks a ListAffected request in the same way as CheckInit.
func CheckAffected(r *spexv1.ListAffectedRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.deviationID("id", r.Id)
	c.commandSize(r)
	if r.PageSize > maxAffectedPage {
		c.add(OverLimit("page_size", fmt.Sprintf("is %d, the limit is %d", r.PageSize, maxAffectedPage), "ask for several pages"))
	}
	r.PageSize = cmp.Or(r.PageSize, defaultAffectedPage)
	return c.err
}

// provenance checks where a step came from. It has no limits, since package provenance cuts what is too long.
func (c *checks) provenance(sender *typesv1.Sender, trace string, tx *typesv1.Transaction) {
	if sender != nil {
		c.texts("sender", sender.Service, sender.Release, sender.Replica)
	}
	if tx != nil {
		c.texts("transaction", tx.Id, tx.Changes)
	}
	c.texts("trace_id", trace)
}

func (c *checks) texts(field string, values ...string) {
	for _, v := range values {
		if !utf8.ValidString(v) {
			c.add(Malformed(field, "is not UTF-8", "encode it as UTF-8"))
		}
	}
}

// LinkTraces gives each step that has a trace its link, if the cluster has the setting trace_url. A step may be nil.
func LinkTraces(s settings.Settings, steps ...*spexv1.Step) {
	for _, st := range steps {
		if st.GetTraceId() != "" {
			escaped := strings.ReplaceAll(url.QueryEscape(st.TraceId), "+", "%20")
			st.TraceUrl = strings.ReplaceAll(s.TraceURL, settings.TracePlaceholder, escaped)
		}
	}
}
