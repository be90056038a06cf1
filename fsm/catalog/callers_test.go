package catalog

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestTokens(t *testing.T) {
	l, c := newFormed(t, 1)
	changed := func(cmd *statev1.Command) bool { return l.Do(cmd).(*Result).Changed }
	if !changed(machinetest.PutToken("a", "deploy", base.Add(time.Hour), "owner:shop")) || changed(machinetest.PutToken("a", "deploy", base.Add(time.Hour), "owner:shop")) {
		t.Error("a repetition must change nothing, and the first must not be one")
	}
	other := machinetest.PutToken("a", "deploy", time.Time{}, "admin")
	other.GetPutToken().Token.Hash = []byte("other")
	l.Refused(typesv1.Reason_REASON_REQUEST_ID_REUSED, other)
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, machinetest.PutToken("", "x", time.Time{}, "admin"))
	changed(machinetest.PutToken("cert:bob", "bob", time.Time{}, "reader:*"))
	if !changed(machinetest.PutToken("cert:bob", "bob", time.Time{}, "writer:shop")) {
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
	if !changed(machinetest.RevokeToken("a")) || changed(machinetest.RevokeToken("a")) || c.HoldersChanged() <= before {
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
	for i := range MaxTokens {
		expires := time.Time{}
		if i == 0 {
			expires = base.Add(time.Minute)
		}
		cmds = append(cmds, machinetest.PutToken(machinetest.Numbered("t", i), "x", expires, "reader:*"))
	}
	l.Entry(cmds...)
	l.Refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, machinetest.PutToken("more", "x", time.Time{}, "reader:*"))
	l.Now = base.Add(time.Minute)
	l.Do(machinetest.PutToken("more", "x", time.Time{}, "reader:*"))
	if _, ok := c.Holder("t0"); ok || len(c.Holders()) != MaxTokens {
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
		{machinetest.ImportCommand("order", machinetest.Inline(t, &statev1.ModelImport{Transitions: []*typesv1.Transition{machine.TransitionProto(payStep)}})), "model imported default/order 1 transitions added, 0 removed"},
		{machinetest.ChangeModeCommand(orderKey, sealing, time.Minute, 0), "model sealed default/order version 1"},
		{machinetest.ChangeModeCommand(orderKey, learning, 0, 0), "model learns default/order version 1"},
		{machinetest.ChangeModeCommand(orderKey, learning, 0, 0), ""},
		{machinetest.SettingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(2000))}), "settings changed / tombstones=2000"},
		{&statev1.Command{Kind: &statev1.Command_SetPlacement{SetPlacement: &statev1.SetPlacement{Paused: &paused}}}, "placement changed / paused=true"},
		{machinetest.PutToken("a", "deploy", time.Time{}, "owner:shop"), "token created /a deploy: owner:shop"},
		{machinetest.RevokeToken("a"), "token revoked /a "},
		{&statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: "order"}}}, "specification deleted default/order version 1"},
	} {
		res := l.Do(by("token:ann", tt.cmd)).(*Result)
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
	l.Do(by("spex/retire", machinetest.SettingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(3000))})))
	l.Do(by("", machinetest.SettingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(4000))})))
	if after, more := c.Changes(100, func(*Change) bool { return true }); more || !reflect.DeepEqual(before, after) || len(after) != 8 {
		t.Errorf("%d records, then %d: what nodes do by themselves is no change of a caller", len(before), len(after))
	}
	if list, more := c.Changes(1, func(ch *Change) bool { return ch.Subject == "order" }); !more || len(list) != 1 || list[0].Action != "specification deleted" {
		t.Errorf("the newest first: %+v", list)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, c))); err != nil {
		t.Fatal(err)
	}
	if got, _ := restored.Changes(100, func(*Change) bool { return true }); !reflect.DeepEqual(got, before) {
		t.Errorf("after a restore: %+v", got)
	}
}

func TestChangesAreBounded(t *testing.T) {
	l, c := newFormed(t, 1)
	for range MaxChanges/100 + 1 {
		var cmds []*statev1.Command
		for i := range 100 {
			cmd := machinetest.SettingsCommand(&statev1.ChangeSettings{Tombstones: ptr(uint64(settings.MinTombstones + i))})
			cmd.Principal = "token:x"
			cmds = append(cmds, cmd)
		}
		l.Entry(cmds...)
	}
	if list, more := c.Changes(2*MaxChanges, func(*Change) bool { return true }); len(list) != MaxChanges || more {
		t.Errorf("%d records are kept", len(list))
	}
	for id, name := range map[string]string{"even": strings.Repeat("é", maxChangeDetail), "odd": "x" + strings.Repeat("é", maxChangeDetail)} {
		d := l.Do(machinetest.PutToken(id, name, time.Time{}, "admin")).(*Result).Change.Detail
		if len(d) > maxChangeDetail || len(d) < maxChangeDetail-1 || strings.ToValidUTF8(d, "") != d {
			t.Errorf("a detail of %d bytes: %q", len(d), d)
		}
	}
}
