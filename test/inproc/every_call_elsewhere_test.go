package inproc

import (
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// namesShard matches a response that lists the dead shard among its failures.
const namesShard = `failures:\[\{shard:1,`

// callsElsewhere has a request for each method, in the order in which they are sent. All instances are in the shard that the node lacks,
// and $OLD has hopped. The patterns are for the response, as JSON without quotes and spaces, or for "failed:" and the error.
var callsElsewhere = []struct {
	method, request, want string
	// beside must match too while another shard is dead. If it is a failure, it takes the place of want.
	beside string
}{
	{"GetVersion", `{}`, `cluster_id:\w`, ``},
	{"GetCaller", `{}`, `^\{`, ``},
	{"GetStatus", `{}`, `instances:1\b`, ``},
	{"GetShards", `{}`, `wanted:5\b`, ``},
	{"GetPlan", `{}`, `replicas:3`, `waiting:.*shard:1\b`},
	{"GetInstance", `{"id": "$OLD"}`, `state:right`, ``},
	{"GetInstance", `{"id": "$OLD", "consistency": "CONSISTENCY_STALE"}`, `state:right`, ``},
	{"GetHistory", `{"id": "$OLD"}`, `action:hop`, ``},
	{"ListInstances", `{}`, `id:$OLD`, namesShard},
	{"CountInstances", `{}`, `instances:1\b`, namesShard},
	{"ListNamespaces", `{}`, `without_specs:\[misspelt\]`, namesShard},
	{"ListSpecifications", `{}`, `name:walk`, ``},
	{"GetSpecification", `{"name": "walk"}`, `data:`, ``},
	{"ListModels", `{}`, `spec:walk`, ``},
	{"GetModel", `{"spec": "walk"}`, `MODEL_MODE_SEALED`, ``},
	{"GetGraph", `{"spec": "walk", "instance": "$OLD"}`, `hop`, ``},
	{"ListDeviations", `{}`, `last_instance:$OLD`, namesShard},
	{"Diagnose", `{"id": "$HOP"}`, `instances:1\b`, namesShard},
	{"ListAffected", `{"id": "$HOP"}`, `id:$OLD`, `failed:.*didnotrespond`},
	{"Watch", `{"from": "FROM_OLDEST", "kinds": ["REPORT_KIND_DEVIATION"]}`, `$OLD`, ``},
	{"ReadState", `{"shard": $SHARD, "own_slots": true}`, `data:`, ``},
	{"TrySpecification", `{"spec": "walk", "document": "{name: walk, model: learned, transitions: [[left, hop, right]]}"}`, `$OLD`, namesShard},

	{"InitInstance", `{"spec": "walk", "id": "$NEW"}`, `seq:1\b`, ``},
	{"Transition", `{"id": "$NEW", "action": "ping"}`, `seq:2\b`, ``},
	{"TransitionBatch", `{"transitions": [{"id": "$NEW", "action": "pong"}]}`, `seq:3\b`, ``},
	{"TransitionStream", `{"id": "$NEW", "action": "ping"}`, `seq:4\b`, ``},
	{"Calls", `{"calls": [{"tag": 1, "transition": {"id": "$NEW", "action": "pong"}}]}`, `seq:5\b`, ``},
	{"FlushSteps", `{"ids": ["$NEW"]}`, `^\{\}`, ``},
	{"DeleteInstance", `{"id": "$NEW"}`, `^\{`, ``},
	{"MockInstance", `{"spec": "walk", "id": "$NEW", "state": "left"}`, `left`, ``},
	{"DeleteMatching", `{"state": "left", "where": "true"}`, `deleted:1\b`, namesShard},

	{"MarkDeviations", `{"ids": ["$HOP"], "assign": true, "owner": "tests"}`, `owner:tests`, ``},
	{"MarkDeviations", `{"ids": ["$HOP"], "state": "fixed", "release": "v2"}`, `state:fixed`, ``},
	{"RejectDeviations", `{"spec": "walk", "transitions": [$EDGE], "owner": "tests", "reason": "wrong"}`, `^\{`, ``},
	{"AcceptDeviations", `{"spec": "walk", "transitions": [$EDGE], "owner": "tests", "reason": "tolerated", "force": true}`, `^\{`, `failed:.*shardswillfollow`},
	{"ListModelHistory", `{"spec": "walk"}`, `reason:tolerated`, ``},
	{"ApplySpecification", `{"data": "$LONGER", "options": {"keep_instances": true}}`, `version:2\b`, ``},
	{"MigrateInstances", `{"spec": "walk"}`, `moved:1\b`, namesShard},
	{"ChangeRollout", `{"spec": "walk", "action": 1, "document": "{name: walk, model: specification, transitions: [[left, run, right]]}"}`, `rollout_open:true`, ``},
	{"ChangeRollout", `{"spec": "walk", "action": "ROLLOUT_ACTION_ABORT"}`, `restored:true`, ``},
	{"ImportModel", `{"spec": "learns", "learning": true, "transitions": [{"from": "left", "action": "ping", "to": "right"}]}`, `added:1\b`, ``},
	{"LearnModel", `{"spec": "learns"}`, `MODEL_MODE_LEARNING`, ``},
	{"SealModel", `{"spec": "learns"}`, `MODEL_MODE_SEALED`, `failed:.*asharddidnothandover`},
	{"DeleteSpecification", `{"name": "learns"}`, `^\{`, ``},

	{"SetWatermark", `{"source": "log", "specs": ["walk"]}`, `^\{`, ``},
	{"SetMemo", `{"source": "log", "specs": ["walk"], "memo": {"key": "place", "revision": 1, "content": "AQ=="}}`, `^\{\}`, ``},
	{"ListMemos", `{"source": "log"}`, `key:place`, ``},
	{"MarkLostCommits", `{"loss": {"source": "outbox.shop", "outbox": 1, "last_round": 1}}`, `^\{\}`, `failed:.*shard1`},
	{"CreateToken", `{"name": "second", "grants": [{"role": "ROLE_ADMIN"}]}`, `token:spex_`, ``},
	{"ListTokens", `{}`, `name:second`, ``},
	{"RevokeToken", `{"id": "$TOKEN"}`, `^\{`, ``},
	{"ListChanges", `{}`, `modelimported`, ``},
	{"ChangeSettings", `{"spec_versions": 7}`, `spec_versions:7\b`, ``},
	{"GetSettings", `{}`, `spec_versions:7\b`, ``},
	{"RecordBackup", `{"began_at": "2000-01-01T00:00:01Z"}`, `recorded:true`, ``},
	{"Restore", `{"begin": {}}`, `failed:.*notfresh`, `failed:.*shard1hasnoleader`},
	{"SendTestNotification", `{}`, `receiver:receiver.test`, ``},
	{"FinishUpgrade", `{}`, `^\{`, ``},
	{"SetShards", `{"shards": 6, "dry_run": true}`, `^\{`, ``},
	{"SetPlacement", `{"paused": true}`, `^\{`, ``},
	{"TransferLeadership", `{"shard": $SHARD}`, `^\{`, ``},
	{"SetNodeState", `{"node": "$NODE", "state": "NODE_STATE_DRAINING"}`, `^\{`, ``},
	{"EraseInstances", `{"ids": ["$OLD"]}`, `matched:1\b`, ``},
	{"GetErasure", `{}`, `erasure:\d`, `waiting_shards:\[1\b`},
}

// TestEveryCallElsewhere sends every public call to a node without the shard, once, and with the deadline of a client's attempt.
func TestEveryCallElsewhere(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for name, dead := range map[string]bool{"all is well": false, "another shard is dead": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) { callElsewhere(t, dead) })
		})
	}
}

func callElsewhere(t *testing.T, dead bool) {
	w := startWide(t)
	fill := prepareCalls(t, w)
	if dead {
		w.killShard()
	}
	conn, methods := dialNode(t, w.Cluster, w.outsider), methodsOf("spex.v1")
	unsent := slices.Clone(methods)
	for _, call := range callsElsewhere {
		named := func(m protoreflect.MethodDescriptor) bool { return string(m.Name()) == call.method }
		unsent = slices.DeleteFunc(unsent, named)
		want, also := call.want, ""
		if dead && strings.HasPrefix(call.beside, "failed:") {
			want = call.beside
		} else if dead {
			also = call.beside
		}
		pattern := regexp.MustCompile(fill.Replace(want))
		got := firstMatch(t, conn, methods[slices.IndexFunc(methods, named)], fill.Replace(call.request), pattern)
		sameOutcome := strings.HasPrefix(got, "failed:") == strings.HasPrefix(want, "failed:")
		if !sameOutcome || !pattern.MatchString(got) || !regexp.MustCompile(also).MatchString(got) {
			t.Errorf("%s: want %s %s, got %.600s", call.method, pattern, also, got)
		}
		if !dead && strings.Contains(got, "failures:") {
			t.Errorf("%s: a shard has failed: %s", call.method, got)
		}
	}
	for _, m := range unsent {
		t.Errorf("callsElsewhere lacks %s", m.FullName())
	}
}

// prepareCalls stores what callsElsewhere needs, and returns the values of its variables.
func prepareCalls(t *testing.T, w *wide) *strings.Replacer {
	cl, old := w.Client(), inShard(t, wideShards, w.healthy, "old", 0)
	apply(t, cl, pingPong("learns"))
	hop(t, cl, old)
	slots, err := ring.NewSlotTable(wideShards)
	if err != nil {
		t.Fatal(err)
	}
	stray := "stray"
	for slots.ShardOf("misspelt", stray) != w.healthy {
		stray += "y"
	}
	_, err = w.ClientWith(client.Options{Namespace: "misspelt"}).Init(testContext(t), "walk", stray)
	wantReason(t, err, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)
	token, err := cl.CreateToken(testContext(t), &spexv1.CreateTokenRequest{Name: "first", Grants: []*typesv1.Grant{{Role: auth.Admin}}})
	if err != nil {
		t.Fatal(err)
	}
	longer := strictWalk()
	longer.Transitions = append(longer.Transitions, &typesv1.Transition{From: "right", Action: "rest", To: "home"})
	encoded, err := proto.Marshal(longer)
	if err != nil {
		t.Fatal(err)
	}
	awaitAgreement(t, w.Cluster, 0)
	return strings.NewReplacer(
		"$OLD", old, "$NEW", inShard(t, wideShards, w.healthy, "new", 0), "$SHARD", fmt.Sprint(w.healthy),
		"$HOP", onlyDeviation(t, w.Cluster, 0).GetId(), "$EDGE", `{"from": "left", "action": "hop", "to": "right"}`,
		"$TOKEN", token.GetInfo().GetId(), "$NODE", w.Server(w.outsider).NodeID(), "$LONGER", base64.StdEncoding.EncodeToString(encoded),
	)
}

// firstMatch sends a request, and returns the text of its response or its error. It reads further responses of a stream, and
// further pages, until the text matches.
func firstMatch(t *testing.T, conn *grpc.ClientConn, method protoreflect.MethodDescriptor, request string, want *regexp.Regexp) string {
	req := dynamicpb.NewMessage(method.Input())
	if err := protojson.Unmarshal([]byte(request), req); err != nil {
		t.Errorf("%s: %v", method.Name(), err)
	}
	bare, text := strings.NewReplacer(`"`, "", " ", ""), ""
	var stream grpc.ClientStream
	for {
		var err error
		if stream == nil {
			ctx, cancel := context.WithTimeout(t.Context(), client.DefaultAttemptTimeout)
			t.Cleanup(cancel)
			stream, err = sendOnly(ctx, conn, method, req)
		}
		resp := dynamicpb.NewMessage(method.Output())
		if err == nil {
			err = stream.RecvMsg(resp)
		}
		if err != nil {
			return bare.Replace("failed:" + status.Convert(err).Message())
		}
		text += bare.Replace(protojson.MarshalOptions{UseProtoNames: true}.Format(resp))
		switch next := method.Output().Fields().ByName("next_page_token"); {
		case want.MatchString(text):
			return text
		case next != nil && resp.Has(next):
			req.Set(method.Input().Fields().ByName("page_token"), resp.Get(next))
			stream = nil
		case !method.IsStreamingServer():
			return text
		}
	}
}
