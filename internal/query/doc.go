// Package query selects instances by an expression in the Common Expression Language (CEL),
// such as
//
//	state == "pending" && age > duration("1h")
//
// Names lists the names that an expression can use; the help of 'spex instance list' describes them.
// An expression is compiled and type-checked once, and then evaluated for one instance at a time. Any client
// that may read can send an expression, so everything about it is bounded: its length, its
// nesting, its patterns, and the cost of evaluating it for one instance.
//
// The result of an evaluation depends only on the expression and the instance. This package
// uses no clocks, files, networks or replicas: the caller sets the age of an instance.
package query
