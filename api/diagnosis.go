package api

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/settings"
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

// LinkTraces gives each step that has a trace its link, if the cluster has the setting trace_url. A step may be nil.
func LinkTraces(s fsm.Settings, steps ...*spexv1.Step) {
	for _, st := range steps {
		if st.GetTraceId() != "" {
			escaped := strings.ReplaceAll(url.QueryEscape(st.TraceId), "+", "%20")
			st.TraceUrl = strings.ReplaceAll(s.TraceURL, settings.TracePlaceholder, escaped)
		}
	}
}
