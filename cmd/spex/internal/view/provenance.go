package view

import (
	"cmp"
	"strings"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ProvenanceJSON says where a step came from.
type ProvenanceJSON struct {
	Service            string `json:"service,omitempty"`             // the service that took the step
	Release            string `json:"release,omitempty"`             // the release of that service
	Replica            string `json:"replica,omitempty"`             // the replica of that service
	TraceID            string `json:"trace_id,omitempty"`            // the trace of the step
	TraceURL           string `json:"trace_url,omitempty"`           // the link to that trace, if the cluster has the setting `trace_url`
	Transaction        string `json:"transaction,omitempty"`         // the transaction of the step in its database
	TransactionChanges string `json:"transaction_changes,omitempty"` // what that transaction changed
}

// ProvenanceToJSON converts where a step came from. The step may be nil.
func ProvenanceToJSON(s *spexv1.Step) ProvenanceJSON {
	sender, tx := s.GetSender(), s.GetTransaction()
	return ProvenanceJSON{sender.GetService(), sender.GetRelease(), sender.GetReplica(), s.GetTraceId(), s.GetTraceUrl(), tx.GetId(), tx.GetChanges()}
}

// ShowSender returns the sender, such as "shop 2.4.0 on shop-7", or "".
func (p ProvenanceJSON) ShowSender() string {
	program := strings.TrimSpace(p.Service + " " + p.Release)
	if program == "" || p.Replica == "" {
		return program + p.Replica
	}
	return program + " on " + p.Replica
}

// ShowProvenance returns all that is known in one line, or "".
func (p ProvenanceJSON) ShowProvenance() string {
	var parts []string
	add := func(label, value string) {
		if value != "" {
			parts = append(parts, label+" "+value)
		}
	}
	add("from", p.ShowSender())
	add("trace", cmp.Or(p.TraceURL, p.TraceID))
	add("transaction", p.Transaction)
	add("which changed", p.TransactionChanges)
	return strings.Join(parts, ", ")
}
