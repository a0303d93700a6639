import java.security.Security;
import java.sql.*;
import java.util.Properties;

/** The pgjdbc client of package drivers. */
class Jdbc {
  static Connection connect(String dsn, String password) throws SQLException {
    Security.setProperty("networkaddress.cache.ttl", "1"); // the default is 30 s
    Properties properties = new Properties();
    properties.setProperty("password", password);
    properties.setProperty("socketTimeout", "2");
    return DriverManager.getConnection(dsn, properties);
  }

  public static void main(String[] args) throws Exception {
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
