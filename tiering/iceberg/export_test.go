package iceberg

// EndPages begins a new page in each column, which otherwise takes many rows.
func (w *Writer) EndPages() error {
	for _, column := range w.out.ColumnWriters() {
		if err := column.Flush(); err != nil {
			return err
		}
	}
	return nil
}
