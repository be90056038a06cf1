//go:build e2e && linux

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The programs that call the examples of docs/outbox.md.
const (
	callDjangoExample = `
import os, django.conf, urllib.parse
url = urllib.parse.urlsplit(os.environ["SHOP_URL"])
database = dict(ENGINE="django.db.backends.postgresql", NAME=url.path[1:], HOST=url.hostname, PORT=url.port, USER=url.username, PASSWORD=url.password)
django.conf.settings.configure(DATABASES={"default": database})
pay(17, "12.50")
`
	callNodeExample = `
import pg from "./source/typescript/node_modules/pg/lib/index.js";
const pool = new pg.Pool({ connectionString: process.env.SHOP_URL });
await ship(pool, 17);
await pool.end();
`
)

// manualExample returns the first block in a language after a heading.
func manualExample(t *testing.T, page, heading, language string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	found := regexp.MustCompile("(?s)# " + heading + "\n.*?```" + language + "\n(.*?)```").FindSubmatch(text)
	if found == nil {
		t.Fatalf("%s has no %s under %q: %v", page, language, heading, err)
	}
	return string(found[1])
}

// One order goes through the examples in SQL, Django and node-postgres.
func TestClientsOnTheOutboxPage(t *testing.T) {
	t.Parallel()
	installed := filepath.Dir(driverCommands(t)["typescript"][1])
	d := startOutboxServer(t, "postgres").newDatabase(t)
	example := func(language string) string { return manualExample(t, "outbox.md", "Insert each step", language) }
	specification, err := filepath.Abs("../../docs/examples/order.yaml")
	d.must(err)
	d.must(d.script(d.name, "create table orders (id int, status text)"))

	const shop = `set -e
		psql -X "$SHOP_URL" -c "$1"
		python3 -c "$2"
		node --input-type=module -e "$3"
		"$0" deviations --fail-on-deviation
		"$0" instance get order-17`
	dev := exec.CommandContext(t.Context(), binary, "dev", "--spec", specification, "--outbox", "spex_outbox", "--",
		"sh", "-c", shop, binary, example("sql"), example("python")+callDjangoExample, example("js")+callNodeExample)
	dev.Dir = installed
	dev.Env = append(os.Environ(), "DATABASE_URL="+d.relayURL, "SHOP_URL="+d.postgres.URL(d.name), "PYTHONPATH=source/python", "OTEL_SERVICE_NAME=webshop")
	out, err := dev.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "No deviations in 4 steps of 1 instance") || !strings.Contains(string(out), "webshop") {
		t.Errorf("%v:\n%s", err, out)
	}
}
