// SPDX-License-Identifier: Apache-2.0
// Writes the databases in rocksdb.tar.gz into the current directory, with the class path of RocketMQ 5.4.0:
//   java -cp 'lib/*' RocksDbFiles.java && tar czf rocksdb.tar.gz --exclude 'LOG*' --exclude 'OPTIONS*' mixed lz4 range
import org.rocksdb.*;

public class RocksDbFiles {
    static byte[] b(String text) {
        return text.getBytes(java.nio.charset.StandardCharsets.UTF_8);
    }

    static RocksDB filled(String name, CompressionType compression) throws Exception {
        RocksDB db = RocksDB.open(new Options().setCreateIfMissing(true).setCompressionType(compression)
            .setTableFormatConfig(new BlockBasedTableConfig().setFormatVersion(5)), name);
        for (int i = 0; i < 300; i++) db.put(b("user" + i), b("the first value of user " + i));
        db.flush(new FlushOptions());
        return db;
    }

    public static void main(String[] args) throws Exception {
        RocksDB.loadLibrary();
        filled("lz4", CompressionType.LZ4_COMPRESSION);
        RocksDB range = filled("range", CompressionType.NO_COMPRESSION);
        range.deleteRange(b("user1"), b("user2"));
        range.flush(new FlushOptions());

        RocksDB db = filled("mixed", CompressionType.NO_COMPRESSION);
        ColumnFamilyHandle other = db.createColumnFamily(new ColumnFamilyDescriptor(b("other")));
        db.put(other, b("flushed elsewhere"), b("x"));
        db.flush(new FlushOptions(), other);
        db.delete(b("user0"));
        db.compactRange();
        db.delete(b("user1"));
        db.put(b("user2"), b("flushed"));
        db.flush(new FlushOptions());
        WriteBatch batch = new WriteBatch();
        batch.put(other, b("user5"), b("x"));
        batch.delete(b("user3"));
        batch.put(b("user4"), b("replaced in its batch"));
        batch.put(b("user4"), b("logged"));
        batch.put(b("\u7528\u6237"), b(""));
        db.write(new WriteOptions(), batch);
        db.put(b("long"), b("x".repeat(70000)));
        db.syncWal();
        Runtime.getRuntime().halt(0);
    }
}
