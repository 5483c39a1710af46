// Package iceberg writes the files of an unpartitioned Apache Iceberg table of format version 2: metadata,
// manifest lists, manifests and Parquet data. It does no I/O of its own; package tables decides what is written when.
//
// The specification's Go library would add half to the size of the binary, and a table with one
// writer needs little of it.
//
// # Objects
//
//	metadata/v<version>.metadata.json        Table. Creating it is the commit.
//	metadata/version-hint.text               the newest version, for readers without a catalog
//	metadata/<version>-<random>-list.avro    a snapshot's manifest list
//	metadata/<version>-<random>.avro         a manifest
//	data/<version>-<random>.parquet          rows
//	data/<version>-<random>-deletes.parquet  the positions of one data file's deleted rows
//
// An object's name has the version that it was written for. A snapshot's id and sequence number are
// that version too.
//
// # The order of fields
//
// A file has its fields in the schema's order at every level, since some readers go by position. Version 0.3.0 wrote
// them alphabetically, and a table goes on so until Table.UseSchemaOrder. File.Ordered tells the two apart.
//
// # Our own records
//
// Manifests and manifest lists are Avro container files with one uncompressed block. Their header has
// one more key, "thermocline", which other readers ignore: base64 of gzip of a JSON array of File or
// Manifest. That has what the entries say, and also checksums and each partition's offsets. Only this
// key is read back. It lacks the entries of deleted files. A manifest list also has "thermocline.note".
//
// Those records have a delete file within its data file's, and a manifest of delete files within that of
// their data files. So the two always change together. There are no equality deletes, which few engines apply.
//
// The table's property "thermocline.columns" is the JSON of a mapping: which fields of records fill which column.
// "thermocline.columns.later" repeats the part of it that a copier of 0.3.0 drops.
package iceberg
