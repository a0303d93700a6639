import java.security.Security;
import java.sql.*;
import java.util.Properties;
import org.postgresql.PGConnection;
import org.postgresql.PGNotification;

/** The pgjdbc client of package drivers. */
class Jdbc {
  static final String timeoutSeconds = "2";

  static Connection connect(String dsn, String password) throws SQLException {
    Security.setProperty("networkaddress.cache.ttl", "1"); // the default is 30 s
    Properties properties = new Properties();
    properties.setProperty("password", password);
    properties.setProperty("socketTimeout", timeoutSeconds); // any longer statement fails
    return DriverManager.getConnection(dsn, properties);
  }

  static void handle(PGNotification[] notifications) {}

  static void listen(Connection conn) throws SQLException {
    conn.createStatement().execute("LISTEN jobs");
    System.out.println("waiting");
    while (conn.isValid(2)) {
      handle(conn.unwrap(PGConnection.class).getNotifications(1000));
    }
    System.out.println("freed");
  }

  public static void main(String[] args) throws Exception {
    if (System.getenv("BEHAVIOR").equals("listen")) {
      listen(connect(System.getenv("DSN"), System.getenv("PGPASSWORD")));
      return;
    }

    while (true) {
      try (Connection conn = connect(System.getenv("DSN"), System.getenv("PGPASSWORD"));
          Statement statement = conn.createStatement()) {
        while (true) {
          ResultSet row = statement.executeQuery(System.getenv("STATEMENT"));
          row.next();
          System.out.println(row.getString(1));
        }
      } catch (SQLException e) {
        System.err.println(e.getMessage());
        Thread.sleep(50);
      }
    }
  }
}
