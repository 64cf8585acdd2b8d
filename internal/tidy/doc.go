// Package tidy checks the project's source rules. Its test parses every Go file of the module and fails on
// any violation. The rules are defined by tables in this package.
//
// To make an exception, change a table here and state the reason next to it. Comments in the offending code
// cannot suppress a check.
package tidy
