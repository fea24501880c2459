// Package shipping has the messages with which "holdfast archive run" reads a cluster. The archive stores some of them, so
// their encoding is fixed: JSON fields may be added, and nothing else may change.
//
// A field is a uvarint length and that many bytes. Each route takes a Request as JSON.
//
//	POST /archive/cut       a Cut as JSON
//	POST /archive/log       a field with a Page as JSON, and then the page's entries
//	POST /archive/base      a field with a BaseHead as JSON, a field for each page of rows, and an empty field
//	POST /archive/progress  an empty reply, once the cluster has stored Request.Progress
//	POST /archive/kept      a JSON list of the cuts that are kept since Request.After of group 0
//
// An entry is its index, term, type and time of appending as uvarints, and its data as a field. A row is two fields, its key
// and its value.
package shipping
