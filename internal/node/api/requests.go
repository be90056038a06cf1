package api

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CheckInit checks an InitInstance request and replaces its empty fields by their defaults. The
// error is an *refusal.Error about the first field that is wrong. The other functions named Check do
// the same for their requests. If ids is nil, the request must have a request id.
func CheckInit(r *spexv1.InitInstanceRequest, ids RequestIDs) error {
	var c checks
	c.unknownFields(r, checkKnown("the request", r))
	c.namespace(&r.Namespace)
	c.add(spec.CheckSpecName("spec", r.Spec))
	c.add(spec.CheckIdentifier("id", r.Id))
	if r.InitialState != "" {
		c.add(spec.CheckState("initial_state", r.InitialState))
	}
	c.add(spec.CheckMeta(r.Meta))
	c.eventTime("event_time", &r.EventTime)
	c.provenance(r.Sender, r.TraceId, nil)
	c.commandSize(r)
	c.requestID(ids, &r.RequestId, false, "")
	return c.err
}

// CheckMock checks a MockInstance request in the same way as CheckInit.
func CheckMock(r *spexv1.MockInstanceRequest, ids RequestIDs) error {
	var c checks
	c.unknownFields(r, checkKnown("the request", r))
	c.namespace(&r.Namespace)
	c.add(spec.CheckSpecName("spec", r.Spec))
	c.add(spec.CheckIdentifier("id", r.Id))
	c.add(spec.CheckState("state", r.State))
	c.add(spec.CheckMeta(r.Meta))
	c.commandSize(r)
	c.requestID(ids, &r.RequestId, false, "")
	return c.err
}

// CheckDelete checks a DeleteInstance request in the same way as CheckInit. The request id must be
// a UUIDv7 unless the request names the incarnation.
func CheckDelete(r *spexv1.DeleteInstanceRequest, ids RequestIDs) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckIdentifier("id", r.Id))
	c.commandSize(r)
	c.requestID(ids, &r.RequestId, r.Incarnation == 0, "incarnation")
	return c.err
}

// CheckGet checks a GetInstance request in the same way as CheckInit.
func CheckGet(r *spexv1.GetInstanceRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckIdentifier("id", r.Id))
	c.consistency(&r.Consistency)
	return c.err
}

// CheckHistory checks a GetHistory request in the same way as CheckInit.
func CheckHistory(r *spexv1.GetHistoryRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckIdentifier("id", r.Id))
	c.consistency(&r.Consistency)
	c.count("page_size", &r.PageSize, spec.MaxPage, spec.MaxPage)
	c.pageToken(r.PageToken)
	return c.err
}

// CheckList checks a ListInstances request in the same way as CheckInit.
func CheckList(r *spexv1.ListInstancesRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.selection(r)
	c.consistency(&r.Consistency)
	if len(r.IdPrefix) > spec.MaxIdentifierBytes {
		c.add(OverLimit("id_prefix", fmt.Sprintf("has %d bytes, the limit is %d", len(r.IdPrefix), spec.MaxIdentifierBytes), "shorten it"))
	}
	c.count("page_size", &r.PageSize, DefaultListPage, spec.MaxPage)
	switch r.Order {
	case spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED:
	case spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, spexv1.InstanceOrder_INSTANCE_ORDER_CREATED:
		if r.PageToken != "" && !r.Paged {
			c.add(Malformed("page_token", "is set together with order", "set paged in the request for each page: without it, a list in the order of time has only one"))
		}
	default:
		c.add(Malformed("order", fmt.Sprintf("has the unknown value %d", int32(r.Order)), "use UPDATED (1) or CREATED (2), or leave it out"))
	}
	return c.err
}

// CheckDeleteMatching checks a DeleteMatching request in the same way as CheckInit.
func CheckDeleteMatching(r *spexv1.DeleteMatchingRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.selection(r)
	if r.Where == "" {
		c.add(Malformed("where", "is empty", `write "true" to delete every instance of the namespace`))
	}
	return c.err
}

// CheckDeviations checks a ListDeviations request in the same way as CheckInit.
func CheckDeviations(r *spexv1.ListDeviationsRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	if r.Spec != "" {
		c.add(spec.CheckSpecName("spec", r.Spec))
	}
	c.consistency(&r.Consistency)
	c.count("limit", &r.Limit, DefaultDeviations, MaxDeviations)
	c.count("occurrences", &r.Occurrences, 0, MaxOccurrences)
	if _, known := spexv1.DeviationOrder_name[int32(r.Order)]; !known {
		c.add(Malformed("order", fmt.Sprintf("has the unknown value %d", int32(r.Order)), "use NEWEST (1), WORST (2), LAST_SEEN (3), FIRST_SEEN (4) or COUNT (5), or leave it out"))
	}
	if r.Spec == "" && (r.SpecVersion != 0 || r.Transition != nil || r.Occurrences != 0 && len(r.Ids) == 0) {
		c.add(Malformed("spec", "is empty", "name the specification: spec_version, transition and occurrences are about one"))
	}
	c.listSelection(r)
	return c.err
}

// CheckNamed checks the namespace and the name of a specification, and replaces an empty namespace
// by the default. field is the request's field that has the name.
func CheckNamed(namespace *string, field, name string) error {
	var c checks
	c.namespace(namespace)
	c.add(spec.CheckSpecName(field, name))
	return c.err
}

// CheckNamespace checks a request that has only a namespace, in the same way as CheckInit.
func CheckNamespace(namespace *string) error {
	var c checks
	c.namespace(namespace)
	return c.err
}

// CheckModelTransition checks the names of a transition of a model. at is the position of the
// transition in the upload, counted from 0.
func CheckModelTransition(at int, t *typesv1.Transition) error {
	var c checks
	field := func(name string) string { return fmt.Sprintf("transitions[%d].%s", at, name) }
	if t.GetAction() == spec.Initialisation {
		if t.GetFrom() != "" {
			c.add(Malformed(field("from"), "is not empty although the action is __initialisation__", "leave it empty; the state that instances begin in goes into to"))
		}
	} else {
		c.add(spec.CheckAction(field("action"), t.GetAction()))
		c.add(spec.CheckState(field("from"), t.GetFrom()))
	}
	c.add(spec.CheckState(field("to"), t.GetTo()))
	return c.err
}

// CheckImportSize checks how many transitions an import has.
func CheckImportSize(transitions int) error {
	if transitions <= spec.MaxModelTransitions {
		return nil
	}
	return OverLimit("transitions", fmt.Sprintf("are more than %d in all, which is the limit", spec.MaxModelTransitions), "import a smaller model")
}

// reviewRequest is what AcceptDeviationsRequest and RejectDeviationsRequest have
// in common.
type reviewRequest interface {
	proto.Message
	GetSpec() string
	GetTransitions() []*typesv1.Transition
	GetOwner() string
	GetReason() string
}

// review checks the parts that acceptances and rejections have in common.
func (c *checks) review(namespace *string, r reviewRequest) {
	c.namespace(namespace)
	c.add(spec.CheckSpecName("spec", r.GetSpec()))
	if a, ok := r.(*spexv1.AcceptDeviationsRequest); !ok || !a.DryRun {
		c.remark("owner", r.GetOwner(), MaxOwnerBytes, "name a person or a team that answers for it")
		c.remark("reason", r.GetReason(), MaxReasonBytes, "say why, for those who read the history of the model")
	}
	switch n := len(r.GetTransitions()); {
	case n == 0:
		c.add(Malformed("transitions", "is empty", "name one transition or more"))
	case n > MaxReviewed:
		c.add(OverLimit("transitions", fmt.Sprintf("are %d, the limit is %d", n, MaxReviewed), "send several requests"))
		return
	}
	for i, t := range r.GetTransitions() {
		c.add(CheckModelTransition(i, t))
	}
	c.commandSize(r)
}

// CheckAccept checks an AcceptDeviations request in the same way as CheckInit.
func CheckAccept(r *spexv1.AcceptDeviationsRequest) error {
	var c checks
	c.review(&r.Namespace, r)
	c.until(r.ExpiresAt)
	return c.err
}

// CheckReject checks a RejectDeviations request in the same way as CheckInit.
func CheckReject(r *spexv1.RejectDeviationsRequest) error {
	var c checks
	c.review(&r.Namespace, r)
	return c.err
}

// CheckGraph checks a GetGraph request in the same way as CheckInit.
func CheckGraph(r *spexv1.GetGraphRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckSpecName("spec", r.Spec))
	if _, known := spexv1.GraphView_name[int32(r.View)]; !known || (r.Around != nil || r.Instance != "") && r.View != 0 || r.Around != nil && r.Instance != "" {
		c.add(Malformed("view", "is unknown, or there are two of view, around and instance", "give one of them: the view MAIN (1) or DEVIATIONS (2), a transition, or an instance"))
	}
	return c.err
}

// CheckModelHistory checks a ListModelHistory request in the same way as CheckInit.
func CheckModelHistory(r *spexv1.ListModelHistoryRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckSpecName("spec", r.Spec))
	c.count("limit", &r.Limit, MaxModelEvents, MaxModelEvents)
	return c.err
}

// CheckWatch checks a Watch request in the same way as CheckInit.
func CheckWatch(r *spexv1.WatchRequest) error {
	var c checks
	if !r.AllNamespaces {
		c.namespace(&r.Namespace)
	} else if r.Namespace != "" {
		c.add(Malformed("namespace", "is set together with all_namespaces", "set only one of them"))
	}
	if len(r.Specs) > MaxWatchSpecs {
		c.add(OverLimit("specs", fmt.Sprintf("has %d names, the limit is %d", len(r.Specs), MaxWatchSpecs), "leave it empty for the reports of all specifications, and filter them yourself"))
	} else {
		for i, name := range r.Specs {
			c.add(spec.CheckSpecName(fmt.Sprintf("specs[%d]", i), name))
		}
	}
	if len(r.Kinds) > len(typesv1.ReportKind_name) {
		c.add(OverLimit("kinds", fmt.Sprintf("has %d entries, more than there are kinds", len(r.Kinds)), "name each kind once"))
	} else {
		for i, k := range r.Kinds {
			if _, known := typesv1.ReportKind_name[int32(k)]; !known || k == typesv1.ReportKind_REPORT_KIND_UNSPECIFIED {
				c.add(Malformed(fmt.Sprintf("kinds[%d]", i), fmt.Sprintf("has the unknown value %d", int32(k)), "use a value of ReportKind"))
			}
		}
	}
	c.watchStart(r)
	c.heartbeat(&r.Heartbeat)
	return c.err
}

func (c *checks) watchStart(r *spexv1.WatchRequest) {
	switch r.From {
	case spexv1.WatchRequest_FROM_UNSPECIFIED, spexv1.WatchRequest_FROM_NOW, spexv1.WatchRequest_FROM_OLDEST:
	default:
		c.add(Malformed("from", fmt.Sprintf("has the unknown value %d", int32(r.From)), "use NOW (1) or OLDEST (2)"))
	}
	switch {
	case r.Cursor != "" && r.From != spexv1.WatchRequest_FROM_UNSPECIFIED:
		c.add(Malformed("from", "is set together with cursor", "set only one of them"))
	case len(r.Cursor) > MaxCursorBytes:
		c.add(OverLimit("cursor", fmt.Sprintf("is %d bytes long, the limit is %d", len(r.Cursor), MaxCursorBytes), "pass the cursor of an earlier response"))
	}
}
