package config

// NamesObjectSQL is true for the rows of pg_file_settings whose value names an object of a database. PostgreSQL 15 to
// 18 look it up in the session's database, and show an error where it is missing. The line is in effect all the same.
const NamesObjectSQL = `lower(name) in ('default_text_search_config', 'default_table_access_method')`
