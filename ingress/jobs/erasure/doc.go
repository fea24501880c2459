// Package erasure remembers which tenants and jobs were erased from a queue, so that the restore of an earlier backup omits
// them.
//
// A mark is a hash and a time. It covers the data that was published up to that time, so the new jobs of a customer who
// returns are safe. Marks are rows of the metadata group, and therefore outlast their queue.
//
// # Rows
//
// The key is "erased/<account>/<queue>/<bucket>", and the bucket is the first two bytes of a Key in hexadecimal. The value
// is a list of marks, oldest first. Each has its Key, and its time in 8 bytes.
package erasure
