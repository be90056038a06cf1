package auth

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestTokensAreReadBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var random [RandomBytes]byte
		copy(random[:], rapid.SliceOfN(rapid.Byte(), RandomBytes, RandomBytes).Draw(t, "random"))
		text, made := NewToken(random)
		read, err := ParseToken(text)
		if err != nil || read != made || !read.Hash.Equal(made.Hash[:]) {
			t.Fatalf("%q: %+v, %v", text, read, err)
		}
		// One other character anywhere makes another token, or none.
		i := rapid.IntRange(0, len(text)-1).Draw(t, "place")
		c := rapid.SampledFrom([]byte("abz27_= S")).Draw(t, "character")
		if changed := text[:i] + string(c) + text[i+1:]; changed != text {
			if other, err := ParseToken(changed); err == nil && other == made {
				t.Fatalf("%q and %q are the same token", text, changed)
			} else if err != nil && strings.Contains(err.Error(), text[20:40]) {
				t.Fatalf("the error has the secret: %v", err)
			}
		}
	})
}

func FuzzParseToken(f *testing.F) {
	text, _ := NewToken([RandomBytes]byte{1, 2, 3})
	for _, seed := range []string{text, "", "spex_", "spex__", "spex_aaaaaaaa_", text + "a", strings.ToUpper(text), text[:len(text)-1] + "b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if read, err := ParseToken(text); err == nil && (len(text) != len("spex_")+8+1+52 || read.ID != text[5:13]) {
			t.Errorf("%q is read as %+v", text, read)
		}
	})
}

func TestGrantsAsText(t *testing.T) {
	for text, want := range map[string]*typesv1.Grant{
		"admin":                {Role: Admin, Namespace: "*"},
		"operator:*":           {Role: Operator, Namespace: "*"},
		"writer:shop":          {Role: Writer, Namespace: "shop"},
		"reader:*":             {Role: Reader, Namespace: "*"},
		"owner:shop/order":     {Role: Owner, Namespace: "shop", Specs: []string{"order"}},
		"reader:a%2Fb/x%2Cy,z": {Role: Reader, Namespace: "a/b", Specs: []string{"x,y", "z"}},
	} {
		got, err := ParseGrant(text)
		if err != nil || !proto.Equal(got, want) {
			t.Errorf("%s: %v, %v", text, got, err)
			continue
		}
		if again, err := ParseGrant(FormatGrant(got)); err != nil || !proto.Equal(again, want) {
			t.Errorf("%s is written as %s: %v, %v", text, FormatGrant(got), again, err)
		}
	}
	for text, says := range map[string]string{
		"":                "role",
		"boss:shop":       "use reader, writer",
		"writer":          "needs a namespace",
		"admin:shop":      "whole cluster",
		"operator:*/x":    "whole cluster",
		"writer:shop/":    "specs",
		"writer:shop/%zz": "%zz",
		"writer:%zz":      "%zz",
	} {
		if g, err := ParseGrant(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v, %v; want an error with %q", text, g, err, says)
		}
	}
}

var roles = []typesv1.Role{Reader, Writer, Owner, Operator, Admin, Backup}

func TestRolesIncludeOthers(t *testing.T) {
	want := map[typesv1.Role]string{Reader: "r", Writer: "rw", Owner: "rwo", Operator: "rpb", Admin: "rwopab", Backup: "b"}
	for have, may := range want {
		got := ""
		for i, role := range roles {
			if Includes(have, role) {
				got += "rwopab"[i : i+1]
			}
		}
		if got != may || !Includes(have, Anybody) {
			t.Errorf("%s includes %q, want %q", RoleName(have), got, may)
		}
	}
}

// The compiled rights are those of the grants, one by one.
func TestRightsAreThoseOfTheGrants(t *testing.T) {
	namespaces, specs := []string{"*", "shop", "bank"}, []string{"order", "loan"}
	rapid.Check(t, func(t *rapid.T) {
		var grants []*typesv1.Grant
		for range rapid.IntRange(0, 4).Draw(t, "grants") {
			g := &typesv1.Grant{Role: rapid.SampledFrom(roles).Draw(t, "role"), Namespace: "*"}
			if !unscoped(g.Role) {
				g.Namespace = rapid.SampledFrom(namespaces).Draw(t, "namespace")
				g.Specs = rapid.SliceOfN(rapid.SampledFrom(specs), 0, 2).Draw(t, "specs")
			}
			grants = append(grants, g)
		}
		r := NewRights(grants)
		for _, role := range roles {
			for _, namespace := range []string{"shop", "bank", "other"} {
				for _, spec := range append(specs, "third") {
					want := false
					for _, g := range grants {
						of := len(g.Specs) == 0
						for _, s := range g.Specs {
							of = of || s == spec
						}
						want = want || of && Includes(g.Role, role) && (g.Namespace == "*" || g.Namespace == namespace)
					}
					if got := r.In(role, namespace).Has(spec); got != want {
						t.Fatalf("%s may be %s of %s in %s: %t, want %t", FormatGrants(grants), RoleName(role), spec, namespace, got, want)
					}
				}
				// The limits say the same to a shard, once the node has found that the namespace is granted.
				if in, limits := r.In(role, namespace), r.Limits(role); in.Granted {
					limit, named := limits[namespace]
					if !named {
						limit = limits["*"]
					}
					if len(limit) != len(in.Specs) {
						t.Fatalf("%s as %s in %s: the limit is %v, the scope %v", FormatGrants(grants), RoleName(role), namespace, limit, in.Specs)
					}
				}
			}
		}
	})
}

func BenchmarkRights(b *testing.B) {
	r := NewRights([]*typesv1.Grant{{Role: Writer, Namespace: "shop"}, {Role: Reader, Namespace: "*"}})
	b.ReportAllocs()
	for b.Loop() {
		if !r.In(Writer, "shop").Granted {
			b.Fatal("refused")
		}
	}
}
