"""The app with the table of the option `OUTBOX`. Projects without that option get no table."""
