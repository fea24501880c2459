// Package oracle tests that every library's workflows behave as if they ran once. Run it with `make oracle`.
//
// README.md describes the checks, and the driver that a language supplies.
//
//	LANGUAGES  the drivers to use, separated by commas; by default all
//	PROGRAMS   the number of programs per language; by default 15
//	FIRST      the seed of the first program; by default 1
//	PYTHON     an interpreter that has the Python library's requirements
package oracle
