import java.sql.*;
import java.util.*;

/**
 * A JDBC client that inserts rows, reconnecting after errors, until it receives input on stdin. It then prints a
 * summary, and exits with status 1 if an acknowledged row is missing.
 */
class Rows {
	public static void main(String[] args) throws Exception {
		Properties login = new Properties();
		login.setProperty("user", args[1]);
		login.setProperty("password", args[2]);
		Set<Long> acknowledged = new HashSet<>();
		Set<String> failures = new LinkedHashSet<>();
		Connection session = null;
		long last = System.nanoTime(), gap = 0;
		for (long id = 1; System.in.available() == 0; id++) {
			try {
				if (session == null) {
					session = DriverManager.getConnection(args[0], login);
				}
				try (Statement row = session.createStatement()) {
					row.executeUpdate("INSERT INTO jdbc_rows VALUES (" + id + ")");
					if (row.getWarnings() == null) {
						gap = acknowledged.isEmpty() ? 0 : Math.max(gap, System.nanoTime() - last);
						last = System.nanoTime();
						acknowledged.add(id);
					}
				}
				Thread.sleep(5);
			} catch (SQLException e) {
				failures.add(e.getSQLState() + " " + e.getMessage());
				session = null;
				Thread.sleep(50);
			}
		}
		int written = acknowledged.size();
		try (ResultSet stored = session.createStatement().executeQuery("SELECT id FROM jdbc_rows")) {
			while (stored.next()) {
				acknowledged.remove(stored.getLong(1));
			}
		}
		System.out.printf("%d rows, %d lost, writes paused for %.2f s; %s%n",
			written, acknowledged.size(), gap / 1e9, failures);
		System.exit(acknowledged.isEmpty() ? 0 : 1);
	}
}
