// Package goapi checks that programs which import Warren's stable packages still compile.
package goapi
