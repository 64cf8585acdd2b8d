// Package wire encodes and decodes AMQP 0-9-1 frames and methods. Field tables are in mq/fieldtable, and
// content properties in mq/format. It decodes from slices in memory, checks every length before it allocates
// and every depth before it recurses, and encodes by appending.
//
// It handles syntax only, and knows nothing of method order, channel state, permissions or sockets.
//
// Every error caused by invalid input is an *mq.Error with the code for closing the connection.
package wire
