// Package wire defines the JSON of Highwater's HTTP API, shared by the server and the Go client.
//
// Applications use package client. This package stays compatible, because some methods of the client return its types.
//
// The Read functions parse requests. They reject unknown, duplicate or wrongly cased fields, invalid UTF-8,
// trailing data and fractions, and name the field. They accept any exact spelling of a whole number, and null
// for an optional field. Responses may gain fields, so clients decode them with json.Unmarshal.
//
// The Append methods encode frequent responses without reflection.
package wire
