// Package manual tests the README and the manual: their links, the commands that they print,
// their length, and the recipes of the operators' pages.
//
// TestRecipes runs the sh blocks of those pages as printed, and adds their ini blocks to the
// file that the first line names. Each machine has its own file system, network and processes,
// with the package installed. A recipe chooses the machines for each block and asserts the
// outcome that the page promises. The test fails for an sh block that no recipe runs, unless
// the line before the block gives a reason:
//
//	<!-- skip: needs Docker -->
//
// An ini block that no recipe uses must pass `warren server --check`.
package manual
