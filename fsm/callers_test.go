package fsm

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/auth"
	"github.com/spexio/spex/fsm/callers"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

func putToken(id, name string, expires time.Time, grants ...string) *statev1.Command {
	t := &statev1.Token{Id: id, Name: name, Hash: []byte("hash of " + id)}
	if strings.HasPrefix(id, "cert:") {
		t.Hash = nil
	}
	if !expires.IsZero() {
		t.ExpiresAt = expires.UnixNano()
	}
	for _, text := range grants {
		g, err := auth.ParseGrant(text)
		if err != nil {
			panic(err)
		}
		t.Grants = append(t.Grants, g)
	}
	return &statev1.Command{Principal: "admin:ann", Address: "10.0.0.1:5", Kind: &statev1.Command_PutToken{PutToken: &statev1.PutToken{Token: t}}}
}

func revokeToken(id string) *statev1.Command {
	return &statev1.Command{Principal: "admin:ann", Kind: &statev1.Command_RevokeToken{RevokeToken: &statev1.RevokeToken{Id: id}}}
}

func TestTokens(t *testing.T) {
	l, c := newFormed(t, 1)
	changed := func(cmd *statev1.Command) bool { return l.do(cmd).(*CatalogResult).Changed }
	if !changed(putToken("a", "deploy", base.Add(time.Hour), "owner:shop")) || changed(putToken("a", "deploy", base.Add(time.Hour), "owner:shop")) {
		t.Error("a repetition must change nothing, and the first must not be one")
	}
	other := putToken("a", "deploy", time.Time{}, "admin")
	other.GetPutToken().Token.Hash = []byte("other")
	l.refused(typesv1.Reason_REASON_REQUEST_ID_REUSED, other)
	l.refused(typesv1.Reason_REASON_INVALID_ARGUMENT, putToken("", "x", time.Time{}, "admin"))
	changed(putToken("cert:bob", "bob", time.Time{}, "reader:*"))
	if !changed(putToken("cert:bob", "bob", time.Time{}, "writer:shop")) {
		t.Error("the grants of a certificate cannot be replaced")
	}
	for _, tt := range []struct {
		id, principal string
		want          typesv1.Role
		namespace     string
		granted       bool
	}{
		{"a", "token:deploy", auth.Owner, "shop", true},
		{"a", "token:deploy", auth.Reader, "bank", false},
		{"cert:bob", "cert:bob", auth.Writer, "shop", true},
		{"cert:bob", "cert:bob", auth.Reader, "bank", false},
	} {
		h, ok := c.Holder(tt.id)
		if !ok || h.Principal != tt.principal || h.Rights.In(tt.want, tt.namespace).Granted != tt.granted {
			t.Errorf("%s: %+v", tt.id, h)
		}
	}
	if h, _ := c.Holder("a"); h.Expired(base.Add(time.Hour-1)) || !h.Expired(base.Add(time.Hour)) || h.CreatedBy != "admin:ann" || !h.CreatedAt.Equal(base) {
		t.Errorf("%+v", h)
	}
	before := c.HoldersChanged()
	if !changed(revokeToken("a")) || changed(revokeToken("a")) || c.HoldersChanged() <= before {
		t.Error("revoking")
	}
	if _, ok := c.Holder("a"); ok || len(c.Holders()) != 1 {
		t.Error("the token is still there")
	}
}

// A full catalog makes room by dropping what has expired, and refuses otherwise.
func TestTokensAreBounded(t *testing.T) {
	l, c := newFormed(t, 1)
	var cmds []*statev1.Command
	for i := range callers.MaxTokens {
		expires := time.Time{}
		if i == 0 {
			expires = base.Add(time.Minute)
		}
		cmds = append(cmds, putToken(numbered("t", i), "x", expires, "reader:*"))
	}
	l.entry(cmds...)
	l.refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, putToken("more", "x", time.Time{}, "reader:*"))
	l.now = base.Add(time.Minute)
	l.do(putToken("more", "x", time.Time{}, "reader:*"))
	if _, ok := c.Holder("t0"); ok || len(c.Holders()) != callers.MaxTokens {
		t.Errorf("%d tokens", len(c.Holders()))
	}
}

// The record of a change names the caller, and stays when its subject is deleted.
func TestChangesAreRecorded(t *testing.T) {
	l, c := newFormed(t, 1)
	by := func(who string, cmd *statev1.Command) *statev1.Command {
		cmd.Principal, cmd.Address = who, "10.0.0.1:5"
		return cmd
	}
	paused := true
	for _, tt := range []struct {
		cmd  *statev1.Command
		want string // empty: no record
	}{
		{importCommand("order", inline(t, &statev1.ModelImport{Transitions: []*typesv1.Transition{TransitionProto(payStep)}})), "model imported default/order 1 transitions added, 0 removed"},
		{changeModeCommand(orderKey, sealing, time.Minute, 0), "model sealed default/order version 1"},
		{changeModeCommand(orderKey, learning, 0, 0), "model learns default/order version 1"},
		{changeModeCommand(orderKey, learning, 0, 0), ""},
		{settingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(2000))}), "settings changed / tombstones=2000"},
		{&statev1.Command{Kind: &statev1.Command_SetPlacement{SetPlacement: &statev1.SetPlacement{Paused: &paused}}}, "placement changed / paused=true"},
		{putToken("a", "deploy", time.Time{}, "owner:shop"), "token created /a deploy: owner:shop"},
		{revokeToken("a"), "token revoked /a "},
		{&statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: "order"}}}, "specification deleted default/order version 1"},
	} {
		res := l.do(by("token:ann", tt.cmd)).(*CatalogResult)
		got := ""
		if ch := res.Change; ch != nil {
			got = ch.Action + " " + ch.Namespace + "/" + ch.Subject + " " + ch.Detail
			if ch.Principal != "token:ann" || ch.Address != "10.0.0.1:5" || !ch.Time.Equal(base) {
				t.Errorf("%+v", ch)
			}
		}
		if got != tt.want {
			t.Errorf("got the record %q, want %q", got, tt.want)
		}
	}
	before, _ := c.Changes(100, func(*Change) bool { return true })
	l.do(by("spex/retire", settingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(3000))})))
	l.do(by("", settingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(4000))})))
	if after, more := c.Changes(100, func(*Change) bool { return true }); more || !reflect.DeepEqual(before, after) || len(after) != 8 {
		t.Errorf("%d records, then %d: what nodes do by themselves is no change of a caller", len(before), len(after))
	}
	if list, more := c.Changes(1, func(ch *Change) bool { return ch.Subject == "order" }); !more || len(list) != 1 || list[0].Action != "specification deleted" {
		t.Errorf("the newest first: %+v", list)
	}
	restored := NewCatalog()
	if err := restored.Restore(bytes.NewReader(dump(t, c))); err != nil {
		t.Fatal(err)
	}
	if got, _ := restored.Changes(100, func(*Change) bool { return true }); !reflect.DeepEqual(got, before) {
		t.Errorf("after a restore: %+v", got)
	}
}

func TestChangesAreBounded(t *testing.T) {
	l, c := newFormed(t, 1)
	for range callers.MaxChanges/100 + 1 {
		var cmds []*statev1.Command
		for i := range 100 {
			cmd := settingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(MinTombstones + i))})
			cmd.Principal = "token:x"
			cmds = append(cmds, cmd)
		}
		l.entry(cmds...)
	}
	if list, more := c.Changes(2*callers.MaxChanges, func(*Change) bool { return true }); len(list) != callers.MaxChanges || more {
		t.Errorf("%d records are kept", len(list))
	}
	for id, name := range map[string]string{"even": strings.Repeat("é", callers.MaxDetail), "odd": "x" + strings.Repeat("é", callers.MaxDetail)} {
		d := l.do(putToken(id, name, time.Time{}, "admin")).(*CatalogResult).Change.Detail
		if len(d) > callers.MaxDetail || len(d) < callers.MaxDetail-1 || strings.ToValidUTF8(d, "") != d {
			t.Errorf("a detail of %d bytes: %q", len(d), d)
		}
	}
}

// A command that names specifications does nothing to the instances of others, whatever came before it.
func TestCommandsOfLimitedCallers(t *testing.T) {
	loan := SpecKey{Namespace: "default", Name: "loan", Version: 1}
	only := []string{"order"}
	newWorld := func(t testing.TB) (*log, *Shard) {
		l, s := newOrders(t, learning)
		def := order()
		def.Name = "loan"
		l.do(installCommand(loan, inline(t, content(def)), learning, 1))
		l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i1"}))
		l.do(initCommand(key2, &statev1.InitInstance{Spec: "loan", SpecVersion: 1, RequestId: "i2"}))
		return l, s
	}
	for name, command := range map[string]func(Key) *statev1.Command{
		"step": func(k Key) *statev1.Command {
			return stepCommand(k, "pay", "paid", &statev1.Step{RequestId: "s", Specs: only})
		},
		"delete": func(k Key) *statev1.Command {
			return deleteCommand(k, &statev1.DeleteInstance{RequestId: "d", Specs: only})
		},
		"mock": func(k Key) *statev1.Command {
			return mockCommand(k, &statev1.MockInstance{Spec: "order", SpecVersion: 1, State: "paid", RequestId: "m", Specs: only})
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, s := newWorld(t)
			l.do(command(key1))
			before := body(t, s)
			l.refused(typesv1.Reason_REASON_PERMISSION_DENIED, command(key2))
			if body(t, s) != before {
				t.Error("the refused command changed the state")
			}
		})
	}
	t.Run("held", func(t *testing.T) {
		l, s := newOrders(t, learning)
		def := order()
		def.Name = "loan"
		l.do(installCommand(loan, inline(t, content(def)), learning, 1))
		early := func(k Key) *statev1.Command {
			return stepCommand(k, "pay", "paid", &statev1.Step{RequestId: "s", After: []string{spec.Initialisation}, Specs: only})
		}
		l.do(early(key1))
		l.do(early(key2))
		l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i1"}))
		l.do(initCommand(key2, &statev1.InitInstance{Spec: "loan", SpecVersion: 1, RequestId: "i2"}))
		own, _ := s.Instance(key1)
		other, _ := s.Instance(key2)
		if own.Seq != 2 || other.Seq != 1 {
			t.Errorf("the held steps led to seq %d and %d", own.Seq, other.Seq)
		}
	})
}

// callerCommand draws a command about tokens.
func callerCommand(rt *rapid.T) *statev1.Command {
	id := rapid.SampledFrom([]string{"a", "b", "cert:c"}).Draw(rt, "id")
	if rapid.IntRange(0, 2).Draw(rt, "revoke") == 0 {
		return revokeToken(id)
	}
	return putToken(id, "x", base.Add(time.Duration(rapid.IntRange(0, 2).Draw(rt, "expires"))*time.Hour), rapid.SampledFrom([]string{"admin", "reader:*", "writer:shop/order"}).Draw(rt, "grant"))
}
