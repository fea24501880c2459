// Package unset keeps the unset fields of Pydantic models from release 0.9.0 of the Python library.
//
// Later releases store every field of a model, and put marks of white space around the fields that the application did not
// set. Release 0.9.0 would take those fields for set ones, and a handler that applies a model as a patch would erase data.
// That release therefore gets arguments, results and the values of steps without them, as it writes such values itself.
//
// It does not name itself, but it is the only library whose requests have a space after each colon.
package unset
