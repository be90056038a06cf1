package main

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// object adds the uses of an exported declaration.
func (g *generator) object(name string, o types.Object) {
	ref := g.alias(o.Pkg()) + "." + o.Name()
	var declared, passed string
	if generic, ok := o.Type().(interface{ TypeParams() *types.TypeParamList }); ok {
		declared, passed = g.typeParameters(generic.TypeParams())
	}
	added := false
	switch o.(type) {
	case *types.Const:
		added = g.add(name, "()", g.constant(ref, o.Type()), "const _ = "+ref)
	case *types.Var:
		added = g.add(name, "()", g.readAndWrite(ref, o.Type()), "_ = &"+ref)
	case *types.Func:
		// The value without a type fails for a function that has become generic.
		value := "_ = " + ref + passed
		added = g.add(name, declared+"()", fmt.Sprintf("%s; var _ %s = %s", value, g.text(o.Type()), ref+passed), value)
	case *types.TypeName:
		added = g.typeName(name, ref+passed, declared+"(v "+ref+passed+")", o.Type())
	}
	if !added && g.err == nil {
		g.err = fmt.Errorf("no use of %s can be written: export the constraints of its type parameters", name)
	}
}

// constant returns a use that depends on the type of a constant, but not on its value.
func (g *generator) constant(ref string, t types.Type) string {
	basic, ok := t.(*types.Basic)
	if !ok || basic.Info()&types.IsUntyped == 0 {
		return fmt.Sprintf("const _ %s = %s", g.text(t), ref)
	}
	if basic.Info()&types.IsNumeric != 0 {
		ref += " * 0" // the value may be too large for the default type
	}
	return fmt.Sprintf("type own %s; const _ own = %s", types.Default(t), ref)
}

func (g *generator) readAndWrite(ref string, t types.Type) string {
	return fmt.Sprintf("var x %s = %s; %[2]s = x", g.text(t), ref)
}

// typeName adds the uses of a type. The parameters declare a value v of it.
func (g *generator) typeName(name, ref, parameters string, t types.Type) bool {
	if named, ok := t.(*types.Named); ok && named.TypeParams().Len() > 0 {
		// Each method may have its own names for the type parameters. Those of an instance have the same.
		var args []types.Type
		for p := range named.TypeParams().TypeParams() {
			args = append(args, p)
		}
		t, _ = types.Instantiate(nil, t, args, false) // fails only with validation
	}
	same := ""
	switch u := t.Underlying().(type) {
	case *types.Struct:
		g.fields(name, ref, parameters, t)
		if types.Comparable(t) {
			g.add(name+" (compared)", parameters, "_ = v == v")
		}
	case *types.Interface:
		if !u.IsMethodSet() {
			return g.add(name, "[T "+ref+"]()", "")
		}
		g.implementation(name, parameters, u)
	default:
		same = fmt.Sprintf("_ = (*%s)(&v)", g.text(u))
	}
	g.methods(name, parameters, t)
	if alias, ok := t.(*types.Alias); ok {
		return g.add(name, parameters, fmt.Sprintf("var _ *%s = &v", g.text(alias.Rhs())), same, "")
	}
	return g.add(name, parameters, same, "")
}

// fields reads and writes each field of a struct. It also sets those that are not promoted in a literal.
func (g *generator) fields(name, ref, parameters string, t types.Type) {
	names := fieldNames(t, map[*types.Struct]bool{})
	slices.Sort(names)
	for _, field := range slices.Compact(names) {
		selected, ok := types.LookupSelection(t, true, nil, field)
		if !ok || selected.Kind() != types.FieldVal {
			continue
		}
		named := "_ = v." + field
		if len(selected.Index()) == 1 {
			named = fmt.Sprintf("_ = %s{%s: v.%[2]s}", ref, field)
		}
		g.add(name+"."+field, parameters, named+"; "+g.readAndWrite("v."+field, selected.Type()), named)
	}
}

// fieldNames returns the exported fields of a struct and of all that it embeds.
func fieldNames(t types.Type, seen map[*types.Struct]bool) (names []string) {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return nil
	}
	seen[s] = true
	for f := range s.Fields() {
		if f.Exported() {
			names = append(names, f.Name())
		}
		if f.Embedded() {
			names = append(names, fieldNames(f.Type(), seen)...)
		}
	}
	return names
}

// methods assigns v to an interface for each method, or its address if only the pointer has the method.
func (g *generator) methods(name, parameters string, t types.Type) {
	ofValue := types.NewMethodSet(t)
	all := ofValue
	if !types.IsInterface(t) {
		all = types.NewMethodSet(types.NewPointer(t))
	}
	for m := range all.Methods() {
		o, receiver := m.Obj(), "v"
		if !o.Exported() {
			continue
		}
		if ofValue.Lookup(nil, o.Name()) == nil {
			receiver = "&v"
		}
		g.add(name+"."+o.Name(), parameters, fmt.Sprintf("var _ interface{ %s } = %s", g.method(o), receiver), "_ = v."+o.Name())
	}
}

// implementation assigns to v a value that has just the methods of the interface, if other packages can have one.
func (g *generator) implementation(name, parameters string, t *types.Interface) {
	var methods []string
	for m := range t.Methods() {
		if !m.Exported() {
			return
		}
		methods = append(methods, g.method(m))
	}
	g.add(name+" (implemented)", parameters, fmt.Sprintf("var own interface{ %s }; v = own", strings.Join(methods, "; ")))
}

// typeParameters returns how a use declares type parameters, and how it passes them on: "[T any,]" and "[T,]".
// Such a use stands for all instances, so that it fails for any narrower constraint.
func (g *generator) typeParameters(list *types.TypeParamList) (declared, passed string) {
	if list.Len() == 0 {
		return "", ""
	}
	for p := range list.TypeParams() {
		declared += p.Obj().Name() + " " + g.text(p.Constraint()) + ","
		passed += p.Obj().Name() + ","
	}
	return "[" + declared + "]", "[" + passed + "]"
}

// method returns a method as it stands in an interface.
func (g *generator) method(m types.Object) string {
	return m.Name() + strings.TrimPrefix(g.text(m.Type()), "func")
}

// text returns a type as source code. A signature loses its type parameters and its names: the compiler gives
// some results names that are no identifiers.
func (g *generator) text(t types.Type) string {
	if s, ok := t.(*types.Signature); ok {
		t = types.NewSignatureType(nil, nil, nil, unnamed(s.Params()), unnamed(s.Results()), s.Variadic())
	}
	return types.TypeString(t, g.alias)
}

func unnamed(t *types.Tuple) *types.Tuple {
	var list []*types.Var
	for v := range t.Variables() {
		list = append(list, types.NewParam(v.Pos(), v.Pkg(), "", v.Type()))
	}
	return types.NewTuple(list...)
}
