package inproc

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/storage/settings"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// An idle cluster forgets a deleted specification once the tombstones of its instances are old. What the instances did after the
// deletion stays on the list, and the numbers of the versions stay taken, also in a cluster that is restored from a backup.
func TestADeletedSpecificationIsForgotten(t *testing.T) {
	inBubble(t, testADeletedSpecificationIsForgotten)
}

func testADeletedSpecificationIsForgotten(t *testing.T) {
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2, Configure: func(_ int, cfg *server.Config) {
		cfg.Settings.RequestWindow = settings.MinRequestWindow
	}})
	cl := c.ClientWith(client.Options{NewRequestID: requestIDOfBubble})
	applyCounter(t, cl, stops)
	for _, id := range []string{"early", "late"} {
		mustInit(t, cl, "counter", id)
	}
	step(t, cl, "early", "jump", "up")
	must(cl.DeleteSpecification(ctx, "counter"))
	time.Sleep(10 * time.Second)
	step(t, cl, "late", "fall", "up")
	must(cl.Delete(ctx, "early"))
	must(cl.Delete(ctx, "late"))

	forgotten := func() bool {
		_, _, err := cl.GetSpecification(ctx, "counter", 1)
		return errors.Is(err, client.ErrSpecificationNotFound)
	}
	time.Sleep(settings.MinRequestWindow - time.Minute)
	if forgotten() {
		t.Error("the version is gone, although a retry may still need it")
	}
	time.Sleep(2 * time.Minute)
	if !forgotten() {
		t.Error("the version is still there")
	}

	store, manifest := takeBackup(t, cl)
	restored := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 3}).ClientWith(client.Options{NewRequestID: requestIDOfBubble})
	must(backup.Restore(ctx, restored, store, manifest.Name, backup.RestoreOptions{Progress: silent}))
	for name, cl := range map[string]*client.Client{"the cluster": cl, "the restored cluster": restored} {
		list, err := cl.FindDeviations(ctx, &spexv1.ListDeviationsRequest{})
		must(list, err)
		var actions []string
		for _, d := range list.GetList() {
			actions = append(actions, d.GetTransition().GetAction())
		}
		if fmt.Sprint(actions) != "[fall]" {
			t.Errorf("%s lists %v, want only the deviation after the deletion", name, actions)
		}
		applyCounter(t, cl, stops)
		list, err = cl.FindDeviations(ctx, &spexv1.ListDeviationsRequest{})
		must(list, err)
		for _, checked := range list.GetChecked() {
			if checked.GetSteps() > 0 {
				t.Errorf("%s counts steps of the deleted specification for the new one: %v", name, checked)
			}
		}
		if version := mustInit(t, cl, "counter", "next").GetSpecVersion(); version != 2 {
			t.Errorf("%s gives the specification version %d, want 2", name, version)
		}
	}
}
