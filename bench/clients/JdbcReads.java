import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/**
 * This client runs transactions of five reads with the calls that Spring's transaction manager makes;
 * `bench.drivers` starts it. The last argument is "plain", "timeout", "isolation", or a statement that
 * each transaction begins with.
 */
public class JdbcReads {
    public static void main(String[] arguments) throws SQLException {
        String url = "jdbc:mariadb://" + arguments[0] + ":" + arguments[1] + "/" + arguments[4];
        try (Connection connection = DriverManager.getConnection(url, arguments[2], arguments[3])) {
            for (int key = 1; key <= Integer.parseInt(arguments[5]); key++) {
                transaction(connection, key, arguments[6]);
            }
        }
    }

    static void transaction(Connection connection, int key, String variant) throws SQLException {
        int usualLevel = Connection.TRANSACTION_NONE;
        if (variant.equals("isolation")) {
            usualLevel = connection.getTransactionIsolation();
            connection.setTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED);
        }
        connection.setAutoCommit(false);
        if (variant.startsWith("SET ")) {
            try (Statement statement = connection.createStatement()) {
                statement.executeUpdate(variant);
            }
        }
        for (int table = 0; table < 5; table++) {
            String sql = "select e.id, e.name from entity_" + table + " e where e.id = ?";
            try (PreparedStatement read = connection.prepareStatement(sql)) {
                if (variant.equals("timeout")) {
                    read.setQueryTimeout(30);
                }
                read.setInt(1, key);
                try (ResultSet rows = read.executeQuery()) {
                    if (!rows.next()) {
                        throw new SQLException("entity_" + table + " has no row " + key);
                    }
                }
            }
        }
        connection.commit();
        connection.setAutoCommit(true);
        if (variant.equals("isolation")) {
            connection.setTransactionIsolation(usualLevel);
        }
    }
}
