package catalog

import (
	"bytes"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestSettingsOfTheCatalog(t *testing.T) {
	l, c := newFormed(t, 1)
	if got := c.Settings(); got != (settings.Settings{}) || got.WithDefaults() != (settings.Settings{ReportRetention: settings.DefaultReportRetention, RequestWindow: settings.DedupeWindow, Tombstones: settings.DefaultTombstones, SpecVersions: settings.DefaultSpecVersions, SettleTime: 10 * time.Second}) {
		t.Errorf("a new cluster has the settings %+v", got)
	}
	number, hour, zero := uint64(500), int64(time.Hour), uint64(0)
	if r := l.Do(machinetest.SettingsCommand(&statev1.ChangeSettings{ReportRetention: &number, RequestWindowNanos: &hour})).(*Result); !r.Changed {
		t.Error("nothing changed")
	}
	if r := l.Do(machinetest.SettingsCommand(&statev1.ChangeSettings{ReportRetention: &number})).(*Result); r.Changed {
		t.Error("the same setting is a change")
	}
	l.Do(machinetest.SettingsCommand(&statev1.ChangeSettings{ReportRetention: &zero, SpecVersions: &number}))
	want := settings.Settings{RequestWindow: time.Hour, SpecVersions: 500}
	for _, bad := range []*statev1.ChangeSettings{
		{ReportRetention: ptr(uint64(settings.MinReportRetention - 1))}, {ReportRetention: ptr(uint64(settings.MaxReportRetention + 1))},
		{RequestWindowNanos: ptr(int64(settings.MinRequestWindow) - 1)}, {RequestWindowNanos: ptr(int64(settings.MaxRequestWindow) + 1)}, {RequestWindowNanos: ptr(int64(-1))},
		{Tombstones: ptr(uint64(settings.MinTombstones - 1))}, {Tombstones: ptr(uint64(settings.MaxTombstones + 1))},
		{SpecVersions: ptr(uint64(settings.MaxSpecVersions + 1))},
	} {
		l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, machinetest.SettingsCommand(bad))
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, c))); err != nil {
		t.Fatal(err)
	}
	if c.Settings() != want || restored.Settings() != want || restored.Cluster().Settings != want || machinetest.Hash(t, restored) != machinetest.Hash(t, c) {
		t.Errorf("settings %+v, restored %+v, want %+v", c.Settings(), restored.Settings(), want)
	}
}
