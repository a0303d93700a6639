import java.sql.*;
import org.postgresql.PGConnection;

/** The waiting pgjdbc client of package drivers. */
class Jdbc {
  static Connection open() throws SQLException {
    return DriverManager.getConnection(System.getenv("DSN"), null, System.getenv("PGPASSWORD"));
  }

  public static void main(String[] args) throws Exception {
    try (Connection pooled = open(); Connection listener = open(); Connection querier = open()) {
      listener.createStatement().execute("LISTEN jobs");
      System.out.println("waiting");

      try {
        querier.createStatement().execute("SELECT pg_sleep(3600)");
      } catch (SQLException e) {
        System.err.println(e.getMessage());
      }
      try {
        listener.unwrap(PGConnection.class).getNotifications(0);
      } catch (SQLException e) {
        System.out.println("freed");
      }
      Thread.sleep(3600_000);
    }
  }
}
